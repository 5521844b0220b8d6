//! Tests how a remedy is worded for each reader.

use leasehold_proto::advice::{Action, Check, Declaration, Origin, Reader, Setting};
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
         leases, and a scheduled job may be repeated or skipped)"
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
fn python_is_not_offered_a_declaration_and_the_shell_is_told_its_risk() {
    let remedy = remedy!["wait", remedy![", or ", Action::DeclareNew(Declaration::Forced)].offered()];
    assert_eq!(python().word(&remedy), "wait");
    let told = shell().word(&remedy);
    assert!(
        told.starts_with("wait, or run `leasehold members new --force ") && told.ends_with("two holders"),
        "{told}"
    );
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
