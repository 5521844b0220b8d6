//! Counts the votes in the endpoints' reports.

use leasehold::internal::admin::EndpointReport;

pub(crate) fn each_set(reports: &[EndpointReport]) -> impl Iterator<Item = &[EndpointReport]> {
    reports.chunk_by(|one, next| one.set == next.set)
}

/// How many members of a set vote, and how many it has.
pub(crate) fn count_votes(set: &[EndpointReport]) -> (usize, usize) {
    let members = set.iter().map(|report| report.members.len()).max().unwrap_or_default();
    (set.iter().filter(|report| report.votes).count(), members)
}

/// Whether a majority votes in every set.
pub(crate) fn has_majorities(reports: &[EndpointReport]) -> bool {
    each_set(reports).map(count_votes).all(|(votes, members)| votes > members / 2)
}

/// What is wrong with the list of these endpoints, and what to do.
pub(crate) fn list_problem(reports: &[EndpointReport]) -> Option<&str> {
    reports.first()?.list_problem.as_deref()
}
