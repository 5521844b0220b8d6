//! Tests how a remedy is worded for each reader.

use leasehold_proto::advice::{Action, Check, Origin, Reader, Setting};
use leasehold_proto::remedy;

fn shell() -> Reader {
    let urls = vec!["redis://a".to_owned(), "unix:///my run/b".to_owned()];
    Reader { urls, namespace: Some("shop".to_owned()), ..Reader::default() }
}

fn python() -> Reader {
    Reader { origin: Origin::Settings, is_python: true, ..shell() }
}

#[test]
fn a_command_names_the_readers_endpoints_and_its_price() {
    assert_eq!(
        shell().word(&Action::ChangeMaxTtl(14_001).into()),
        "run `leasehold members move --max-ttl 15 --endpoints 'redis://a,unix:///my run/b' --namespace shop` (this ends all \
         leases, and a scheduled job may be skipped)"
    );
}

#[test]
fn words_that_look_like_a_command_or_a_setting_stay_as_they_are() {
    let words = "lease \"`leasehold members new` LEASEHOLD_TLS_CA\" is held";
    for reader in [shell(), python(), Reader { origin: Origin::Code, ..shell() }] {
        assert_eq!(reader.word(&remedy![words]), words);
    }
}

#[test]
fn python_creates_a_set_with_its_own_command() {
    let told = python().word(&Action::CreateSet { failovers: true }.into());
    assert!(
        told.contains("`python -m leasehold create 'redis://") && told.contains(" --failovers"),
        "{told}"
    );
    assert!(told.contains("two holders") && !told.contains("not in this package"), "{told}");
}

#[test]
fn python_is_told_once_where_the_command_is() {
    let told = python().word(&remedy![Check::Doctor, " or ", Check::Show]);
    assert_eq!(told.matches("is not in this package").count(), 1, "{told}");
    assert!(!python().word(&Action::AllowFailovers.into()).contains("leasehold"));
}

#[test]
fn a_setting_is_named_where_the_reader_sets_it() {
    let names = [Origin::Environment, Origin::Code, Origin::Settings]
        .map(|origin| Reader { origin, ..shell() }.word(&Setting::TlsInsecure.into()));
    assert_eq!(names, ["LEASEHOLD_TLS_INSECURE=on", "Tls::insecure", "the setting tls_insecure"]);
    assert_eq!(python().word(&Setting::TlsInsecure.into()), "tls_insecure=True");
}
