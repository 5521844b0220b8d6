//! Allows one type of work for each name and database in a process. Two types would complete each other's
//! requests.

use std::any::{TypeId, type_name};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use leasehold::internal::PerProcess;

use crate::locked;

/// The database, and the name of the work.
type WorkId = (String, &'static str);

static CLAIMS: PerProcess<Mutex<HashMap<WorkId, Weak<Claim>>>> = PerProcess::new();

/// Reserves a name for one type of work until it is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    work: TypeId,
    type_name: &'static str,
}

impl Claim {
    /// If another type has the name, the error is that type.
    pub(crate) fn new<W: 'static>(database: String, name: &'static str) -> Result<Arc<Self>, &'static str> {
        let id = (database, name);
        let work = TypeId::of::<W>();
        let mut claims = locked(CLAIMS.get());
        if let Some(claim) = claims.get(&id).and_then(Weak::upgrade) {
            return if claim.work == work { Ok(claim) } else { Err(claim.type_name) };
        }
        let claim = Arc::new(Self { work, type_name: type_name::<W>() });
        claims.retain(|_, claim| claim.strong_count() > 0);
        claims.insert(id, Arc::downgrade(&claim));
        Ok(claim)
    }
}
