//! What a link reads from the replies in a batch, and how it changes them before their requesters get them.

use crate::membership::Membership;
use crate::wire::call::CallError;
use crate::wire::library_texts;
use crate::wire::operation::Reply;

/// How long an endpoint is in quarantine, if this reply says so. Zero says only that it may have forgotten the
/// start of a scheduled job.
pub(super) const fn quarantine_left_ms(reply: &Reply) -> Option<u64> {
    match reply {
        Reply::Quarantined { left_ms } if *left_ms > 0 => Some(*left_ms),
        _ => None,
    }
}

/// Whether this user lacks a right for the operation.
pub(super) fn is_denial(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(text) if CallError::refusal(text).trouble().kind.is_denial())
}

/// Puts a library's advice into the words of this client's reader.
pub(super) fn reworded(reply: Reply, membership: &Membership) -> Reply {
    let Reply::Refused(text) = &reply else { return reply };
    let trouble = library_texts::advising_refusal(text).map(|trouble| membership.with_all_remedies(trouble));
    trouble.map_or(reply, |trouble| Reply::Refused(trouble.worded(membership.reader()).into()))
}

/// Turns a yes that does not count into an unknown vote. The lock may still exist, so it must be released.
pub(super) fn uncounted(reply: Reply) -> Reply {
    match reply {
        Reply::Granted { .. } => Reply::Unknown("its clock, or this machine's, was found to be wrong".into()),
        other => other,
    }
}
