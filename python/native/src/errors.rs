//! The crate's errors as the package's exceptions.

use std::error::Error as StdError;

use leasehold::internal::admin::{self, AdminError};
use leasehold::internal::advice::Reader;
use leasehold::internal::worded;
use leasehold::{AcquireError, ClientBuilder, ConfigError as Wrong, ConnectError, HolderError};
use pyo3::prelude::*;

pyo3::import_exception!(leasehold._errors, Error);
pyo3::import_exception!(leasehold._errors, AccessDenied);
pyo3::import_exception!(leasehold._errors, AlreadyStarted);
pyo3::import_exception!(leasehold._errors, ConfigError);
pyo3::import_exception!(leasehold._errors, Held);
pyo3::import_exception!(leasehold._errors, Lost);
pyo3::import_exception!(leasehold._errors, NoQuorum);
pyo3::import_exception!(leasehold._errors, RunFailed);
pyo3::import_exception!(leasehold._errors, StartUnknown);

/// The message of an error that may have advice of its own. The client has already worded each endpoint's reason.
pub(crate) fn for_python(error: &(dyn StdError + 'static)) -> String {
    worded(error, &Reader { is_python: true, ..Reader::default() })
}

pub(crate) fn wrong_setting(error: impl ToString) -> PyErr {
    ConfigError::new_err(error.to_string())
}

pub(crate) fn other(error: impl ToString) -> PyErr {
    Error::new_err(error.to_string())
}

pub(crate) fn no_quorum(error: impl ToString) -> PyErr {
    NoQuorum::new_err(error.to_string())
}

pub(crate) fn denied(error: impl ToString) -> PyErr {
    AccessDenied::new_err(error.to_string())
}

pub(crate) fn of_settings(error: Wrong) -> PyErr {
    match error {
        Wrong::NoEndpoints => wrong_setting(
            "no server is named: pass its URL, as in Client(\"redis://localhost\"), or set LEASEHOLD_ENDPOINTS",
        ),
        error => wrong_setting(error),
    }
}

pub(crate) fn of_connecting(error: ConnectError) -> PyErr {
    match error {
        ConnectError::Config(error) => of_settings(error),
        error => other(error),
    }
}

pub(crate) fn of_acquiring(error: AcquireError) -> PyErr {
    match error {
        AcquireError::AlreadyStarted { .. } => AlreadyStarted::new_err(error.to_string()),
        AcquireError::RunFailed { .. } => RunFailed::new_err(error.to_string()),
        AcquireError::StartUnknown { .. } => StartUnknown::new_err(error.to_string()),
        AcquireError::TtlTooLong { name, ttl, max, .. } => wrong_setting(format!(
            "lease {name:?} has a ttl of {ttl:?}, but the servers were set up with a max_ttl of {max:?}; pass a smaller \
             ttl, which does not limit how long the work may take"
        )),
        _ if error.is_invalid() => wrong_setting(error),
        _ if error.is_unavailable() => no_quorum(for_python(&error)),
        _ => other(error),
    }
}

pub(crate) fn of_asking(error: HolderError, is_denied: bool) -> PyErr {
    match error {
        HolderError::Name(error) => wrong_setting(error),
        error if is_denied => denied(error),
        error => no_quorum(error),
    }
}

pub(crate) async fn of_admin(error: AdminError, builder: &ClientBuilder) -> PyErr {
    let is_denied =
        async || admin::members(builder).await.is_ok_and(|all| all.iter().any(|one| one.is_denied));
    match error {
        AdminError::Endpoint { .. } if is_denied().await => denied(error),
        AdminError::Config(error) => of_settings(error),
        AdminError::Endpoint { .. } => no_quorum(error),
        // The crate's advice is for the command.
        AdminError::NotNew { endpoint, .. } => other(format!(
            "endpoint {endpoint} is not new. Use it as it is: a set that has just been made grants leases within 31 s"
        )),
        AdminError::HasVoted { endpoint, trace } => other(format!(
            "endpoint {endpoint} is not new: {trace}. Give it a set with `python -m leasehold create`"
        )),
        error => other(for_python(&error)),
    }
}
