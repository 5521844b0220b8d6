//! Effects that are reported for requests that already had one. Only a second one concerns people.

use std::time::Duration;

use leasehold_once::admin::Admin;
use leasehold_once::{Key, Leases, Once, Outcome, Resolved, StepId, Tx, Work};
use serde::{Deserialize, Serialize};

use crate::databases::on_both_databases;

/// What a bank tells of a charge. Its answer to the call has less than its webhook.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Charge {
    card: Option<String>,
    transfer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fee: Option<u32>,
    status: String,
}

fn charge(id: &str) -> Charge {
    Charge { card: Some(id.to_owned()), ..Charge::default() }
}

/// The item of an order that cannot be completed.
const SOLD_OUT: &str = "sold out";

/// `BY_ID` says whether the work compares charges by their ids.
struct Payments<const BY_ID: bool>;

macro_rules! payments {
    ($database:ty, $by_id:literal $(, $is_same_effect:item)?) => {
        impl Work<$database> for Payments<$by_id> {
            const NAME: &'static str = if $by_id { "by-id" } else { "by-fields" };
            const ID_MEMORY: Duration = Duration::from_secs(24 * 3_600);
            type Request = String;
            type Effect = Charge;
            type Answer = String;

            async fn act(&self, _: &StepId, id: &String) -> Outcome<Charge> {
                Ok(charge(id))
            }

            async fn resolve(&self, _: &StepId, _: &String) -> Outcome<Resolved<Charge>> {
                Ok(Resolved::Unknown)
            }

            async fn commit(&self, _: &mut Tx<'_, $database>, item: &String, charge: &Charge) -> Outcome<String> {
                if item == SOLD_OUT {
                    return Err(item.as_str().into());
                }
                Ok(charge.card.clone().unwrap_or_default())
            }

            $($is_same_effect)?
        }
    };
}
payments!(sqlx::Sqlite, false);
payments!(sqlx::Postgres, false);
payments!(
    sqlx::Sqlite,
    true,
    fn is_same_effect(first: &Charge, second: &Charge) -> bool {
        first.card == second.card
    }
);
payments!(
    sqlx::Postgres,
    true,
    fn is_same_effect(first: &Charge, second: &Charge) -> bool {
        first.card == second.card
    }
);

on_both_databases! {
    async fn a_webhook_that_says_more_of_the_same_charge_is_not_counted(pool) {
        let key = Key::new("7");
        let once = Once::new(pool.clone(), Leases::database(), Payments::<false>);
        once.run(key.clone(), "ch_1".to_owned()).await.unwrap();
        once.settle(&key, Charge { fee: Some(3), ..charge("ch_1") }).await.unwrap();
        assert_eq!(once.status().await.unwrap().counts.late_effects, 0);

        let once = Once::new(pool.clone(), Leases::database(), Payments::<true>);
        once.run(key.clone(), "ch_1".to_owned()).await.unwrap();
        once.settle(&key, Charge { status: "paid out".to_owned(), ..charge("ch_1") }).await.unwrap();
        assert_eq!(once.status().await.unwrap().counts.late_effects, 0);
    }

    async fn a_transfer_for_what_was_paid_by_card_is_counted(pool) {
        let key = Key::new("7");
        let once = Once::new(pool.clone(), Leases::database(), Payments::<false>);
        once.run(key.clone(), "ch_1".to_owned()).await.unwrap();
        once.settle(&key, Charge { transfer: Some("tr_9".to_owned()), ..Charge::default() }).await.unwrap();
        assert_eq!(once.status().await.unwrap().counts.late_effects, 1);
    }

    async fn a_second_charge_for_an_order_that_cannot_be_completed_is_counted_once(pool) {
        let key = Key::new("7");
        let once = Once::new(pool.clone(), Leases::database(), Payments::<true>);
        once.run(key.clone(), SOLD_OUT.to_owned()).await.unwrap_err();
        once.settle(&key, charge(SOLD_OUT)).await.unwrap();
        assert_eq!(once.status().await.unwrap().counts.late_effects, 0);
        for _webhook in 0..3 {
            once.settle(&key, charge("ch_2")).await.unwrap();
        }
        assert_eq!(once.status().await.unwrap().counts.late_effects, 1);
    }

    async fn a_second_charge_is_counted_once_and_shown(pool) {
        let key = Key::new("7");
        let once = Once::new(pool.clone(), Leases::database(), Payments::<false>);
        once.run(key.clone(), "ch_1".to_owned()).await.unwrap();
        for _webhook in 0..3 {
            once.settle(&key, charge("ch_2")).await.unwrap();
        }
        assert_eq!(once.status().await.unwrap().counts.late_effects, 1);
        let request = Admin::new(pool.clone()).request("by-fields", &key).await.unwrap().unwrap();
        assert!(request.effect.unwrap().contains("ch_1"));
        assert!(request.report.problem.unwrap().contains("ch_2"));
        assert_eq!(once.run(key, "ch_1".to_owned()).await.unwrap(), "ch_1");
    }
}
