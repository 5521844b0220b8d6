//! Uses every method, field, variant and trait of the seven types of values that `leasehold` exports.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::panic::{RefUnwindSafe, UnwindSafe};

use leasehold::{FencingToken, LeaseName, LossReason, NameError, Quorum, QuorumError, Renewal};

fn is_value<T: Clone + Debug + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + 'static>() {}
fn is_copy<T: Copy>() {}
fn is_key<T: Hash>() {}
fn is_ordered<T: Ord>() {}
fn is_shown<T: Display>() {}
fn is_error<T: Error>() {}

macro_rules! each {
    ($check:ident: $($type:ty),+) => { $($check::<$type>();)+ };
}

fn main() -> Result<(), Box<dyn Error>> {
    each!(is_value: FencingToken, LeaseName, LossReason, NameError, Quorum, QuorumError, Renewal);
    each!(is_copy: FencingToken, LossReason, Quorum, QuorumError, Renewal);
    each!(is_key: FencingToken, LeaseName, LossReason, Renewal);
    each!(is_ordered: FencingToken, LeaseName);
    each!(is_shown: FencingToken, LeaseName, LossReason);
    each!(is_error: NameError, QuorumError);

    const TOKEN: FencingToken = FencingToken::new(7);
    const NUMBER: u64 = TOKEN.get();
    assert_eq!([FencingToken::from(NUMBER), FencingToken::try_from(7_i64)?, "7".parse()?], [TOKEN; 3]);
    assert_eq!((u64::from(TOKEN), i64::try_from(TOKEN)?), (7, 7));
    assert_eq!(serde_json::to_string(&TOKEN)?, "7");
    assert_eq!(serde_json::from_str::<FencingToken>("7")?, TOKEN);

    let name = LeaseName::from_text("a/b")?;
    assert_eq!((name.as_str(), name.key()), ("a/b", "a%2Fb"));
    assert_eq!(LeaseName::from_key("a%2Fb"), Some(name));
    // The check value of CRC-32C, modulo the number of stripes.
    assert_eq!(LeaseName::new("123456789")?.stripe(), 0xE306_9283_u32 % 4_096);
    assert_eq!(LeaseName::new(""), Err(NameError::Empty));
    assert_eq!(LeaseName::from_text(&"a".repeat(1_025)), Err(NameError::TooLong { len: 1_025 }));
    let refused = NameError::Character { name: "a/b".to_owned(), character: '/', at: 1 };
    assert_eq!(LeaseName::new("a/b"), Err(refused));

    const fn counts(quorum: Quorum) -> [u32; 3] {
        [quorum.endpoints(), quorum.majority(), quorum.spare()]
    }
    let quorum = Quorum::new(3)?;
    assert_eq!((counts(quorum), Quorum::of(3, 3)), ([3, 2, 1], quorum));
    assert_eq!((quorum.ids().count(), quorum.all().len()), (3, 3));
    assert_eq!(Quorum::new(2), Err(QuorumError { endpoints: 2 }));

    assert_eq!([Renewal::default(), Renewal::Manual, Renewal::OnHeartbeat].map(|it| it as u8), [0, 1, 2]);
    assert_eq!(Renewal::default(), Renewal::Auto);
    use LossReason::{ClockSuspect, Expired, HeldTooLong, Released, Revoked, SetReplaced, Taken};
    let reasons = [Expired, Taken, HeldTooLong, ClockSuspect, Revoked, SetReplaced, Released];
    assert_eq!(reasons.map(|reason| reason as u8), [0, 1, 2, 3, 4, 5, 6]);
    Ok(())
}
