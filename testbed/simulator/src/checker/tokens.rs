//! Checks tokens against real time. The tokens give the order of the grants, so sorting by token is enough:
//! the check is complete, and takes n log n steps.

use super::{GrantId, Rule};
use crate::time::At;

/// The token of one grant.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token {
    pub(super) token: u64,
    pub(super) called: At,
    pub(super) granted: At,
    pub(super) id: GrantId,
}

/// Checks the tokens of one name.
pub(super) fn judge(tokens: &[Token]) -> Vec<(Rule, At, String)> {
    let mut sorted = tokens.to_vec();
    sorted.sort_by_key(|grant| (grant.token, grant.granted));
    let mut found = Vec::new();
    // Go from the largest token down. No larger token may have been handed out before this one was requested.
    let mut earliest: Option<Token> = None;
    for (place, grant) in sorted.iter().enumerate().rev() {
        if let Some(larger) =
            earliest.filter(|larger| larger.granted < grant.called && larger.token > grant.token)
        {
            let what = format!(
                "grant {} with token {} was called at {} after grant {} with token {} was handed out at {}",
                grant.id.0, grant.token, grant.called, larger.id.0, larger.token, larger.granted
            );
            found.push((Rule::TokenRegression, grant.granted, what));
        }
        if let Some(twin) =
            place.checked_sub(1).map(|before| sorted[before]).filter(|twin| twin.token == grant.token)
        {
            let what = format!("grants {} and {} carry token {}", twin.id.0, grant.id.0, grant.token);
            found.push((Rule::TokenDuplicate, grant.granted, what));
        }
        if earliest.is_none_or(|larger| grant.granted < larger.granted) {
            earliest = Some(*grant);
        }
    }
    found
}
