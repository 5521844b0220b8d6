//! Plans in which callers act like the client's recipes.

use serde::{Deserialize, Serialize};

use super::{HostPlan, Plan};
use crate::random::{Dice, Stream};
use crate::time::At;

/// What happens around such callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recipes {
    /// Nothing fails, the network is fast, and every holder releases its lease.
    Undisturbed,
    /// Any mix of work and faults.
    Disturbed,
}

impl Plan {
    pub(super) fn draw_recipes(&mut self) {
        let mut dice = Dice::new(self.seed, Stream::Recipes, 0);
        self.recipes = Some(dice.pick(&[Recipes::Undisturbed, Recipes::Disturbed]));
        if self.recipes == Some(Recipes::Undisturbed) {
            // Transfers between a few accounts.
            self.be_plain();
            let ttl_ms = dice.between(4_000, 10_000);
            self.set_ttl(ttl_ms, ttl_ms);
            self.terms.request_timeout_ms = 500;
            self.set_delay(dice.spread(50, 2_000), dice.spread(20, 1_000));
            self.set_work(dice.spread(1_000, 100_000), dice.spread(2_000, 40_000));
            self.work.wait_ms = ttl_ms;
            self.names = 2 + dice.index(5);
            self.length = At::from_ms(ttl_ms);
        }
        self.hosts.iter_mut().for_each(|host| *host = HostPlan { tasks: 3 + dice.index(6), ..*host });
    }
}
