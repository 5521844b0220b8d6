//! The work of `python -m leasehold create`. It is no method of a client, which would end up in start-up code.

use std::collections::HashMap;
use std::time::Duration;

use leasehold::internal::admin::Operator;
use leasehold::internal::{builder_from_env, for_python, settings, worded};
use pyo3::prelude::*;

use crate::pending::Pending;
use crate::{errors, log};

/// As long as the command `leasehold` waits.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// `variables` override the environment. Gives the seconds until the set grants leases, or `None` if the servers have it already.
#[pyfunction]
pub(crate) fn create_set(
    variables: HashMap<String, String>,
    max_ttl_s: u64,
    sets: usize,
) -> PyResult<Pending> {
    log::install();
    let builder = builder_from_env(move |name| variables.get(name).cloned(), Operator::LOG.tell);
    let builder = for_python(builder.map_err(errors::of_settings)?);
    let builder = builder.max_ttl(Duration::from_secs(max_ttl_s)).sets(sets).connect_timeout(CONNECT_TIMEOUT);
    Ok(Pending::new(async move {
        let left = Operator::LOG.create(&builder).await;
        let left = left.map_err(|failure| errors::other(worded(&failure, &settings::reader(&builder))))?;
        Ok(left.map(|left| left.as_secs() + 1))
    }))
}
