//! Tests that settings are read from a file as people and their tools write it.

use leasehold::internal::settings::{decode, odd_line, urls, value_of};

const NAME: &str = "LEASEHOLD_ENDPOINTS";

fn endpoints(text: &str) -> Result<Vec<String>, String> {
    Ok(value_of(NAME, text)?.map_or_else(Vec::new, |setting| urls(&setting.value)))
}

#[test]
fn a_file_is_read_as_people_and_their_tools_write_it() {
    let files: [&[u8]; 18] = [
        b"LEASEHOLD_ENDPOINTS=redis://a,redis://b:7002",
        b"\xEF\xBB\xBFLEASEHOLD_ENDPOINTS=redis://a,redis://b:7002\r\n",
        b"# servers\rLEASEHOLD_ENDPOINTS=redis://a,redis://b:7002\r",
        b"export LEASEHOLD_ENDPOINTS='redis://a,redis://b:7002'",
        b"export\tLEASEHOLD_ENDPOINTS = \"redis://a,redis://b:7002\" # two",
        b"# Schl\xFCssel\nLEASEHOLD_ENDPOINTS=redis://a,redis://b:7002 # Schl\xFCssel",
        b"LEASEHOLD_ENDPOINTS=redis://a,redis://b:7002,",
        b"LEASEHOLD_ENDPOINTS=redis://a, redis://b:7002 ,",
        b"LEASEHOLD_ENDPOINTS=redis://a redis://b:7002",
        b"LEASEHOLD_ENDPOINTS=redis://a;redis://b:7002",
        b"LEASEHOLD_ENDPOINTS=\"redis://a\",\"redis://b:7002\"",
        b"LEASEHOLD_ENDPOINTS=redis://a,\\\n  redis://b:7002",
        b"LEASEHOLD_ENDPOINTS=\"redis://a,\n  redis://b:7002\"\nLEASEHOLD_NAMESPACE=shop",
        b"; of systemd\nLEASEHOLD_ENDPOINTS=redis://a,redis://b:7002",
        b"LEASEHOLD_ENDPOINTS=redis://old\nLEASEHOLD_ENDPOINTS=redis://a,redis://b:7002",
        b"if true; then\nLEASEHOLD_ENDPOINTS=redis://a,redis://b:7002\nfi",
        b"LEASEHOLD_ENDPOINTS_OLD=redis://c\nLEASEHOLD_ENDPOINTS=redis://a,redis://b:7002",
        b"exported=1\nLEASEHOLD_ENDPOINTS=\tredis://a\t,\tredis://b:7002\t",
    ];
    for file in files {
        let text = decode(file);
        assert_eq!(endpoints(&text), Ok(vec!["redis://a".into(), "redis://b:7002".into()]), "{text:?}");
    }
    let text = "LEASEHOLD_ENDPOINTS=redis://a\r\n";
    let utf16 = |unit: fn(u16) -> [u8; 2]| {
        let units = std::iter::once(0xFEFF).chain(text.encode_utf16());
        decode(&units.flat_map(unit).collect::<Vec<_>>())
    };
    for decoded in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(decoded, "LEASEHOLD_ENDPOINTS=redis://a\n");
    }
}

#[test]
fn a_password_is_taken_as_it_is() {
    for password in ["a,b", "a#b", "a #b", "a;b c", "it's", "a\"b", "a/b?c", "p@ss"] {
        let list = format!("redis://app:{password}@a,redis://app:{password}@b");
        let expected = vec![format!("redis://app:{password}@a"), format!("redis://app:{password}@b")];
        assert_eq!(urls(&list), expected);
        // Nothing distinguishes a comment from such a password, so quote it.
        let quote = if password.contains(" #") { "\"" } else { "" };
        assert_eq!(endpoints(&format!("{NAME}={quote}{list}{quote}")), Ok(expected));
    }
}

#[test]
fn a_file_may_name_a_cluster_or_sentinels() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let sentinels =
        ["a", "b", "c"].map(|name| format!("redis-sentinel://:word@h?sentinelServiceName={name}"));
    for (list, last) in
        [("rediss-cluster://h?ssl_cert_reqs=none", "slot/16383"), (&sentinels.join(","), "sentinel/c")]
    {
        std::fs::write(&file, format!("{NAME}={list}")).unwrap();
        let argument = |name: &str| match name {
            "LEASEHOLD_CONFIG" => Some(file.path().display().to_string()),
            _ => Some(String::new()),
        };
        let builder = format!("{:?}", leasehold::internal::builder_from_env(argument, |_| {}).unwrap());
        assert!(builder.contains(&format!(", \"{last}\"]")), "{builder}");
    }
}

#[test]
fn what_is_no_url_stays_one_entry() {
    assert_eq!(urls("a:7001,redis://b,c:7003"), ["a:7001", "redis://b", "c:7003"]);
    assert_eq!(urls("unix:///run/a b,c.sock,redis://b"), ["unix:///run/a b,c.sock", "redis://b"]);
    assert_eq!(urls(" ,; \n"), [""; 0]);
}

#[test]
fn a_line_that_cannot_be_read_is_named_and_not_shown() {
    let cases = [
        ("\nLEASEHOLD_ENDPOINTS=\"redis://:secret@host", "line 2: a quote or a backslash has no end"),
        (
            "LEASEHOLD_ENDPOINTS=redis://:secr\u{fffd}t@host",
            "line 1 is not UTF-8: save the file in that encoding",
        ),
    ];
    for (text, reason) in cases {
        assert_eq!(value_of(NAME, text), Err(reason.to_owned()));
    }
    assert_eq!(value_of(NAME, "A=1\nLEASEHOLD_ENDPOINTS="), Ok(None));
    assert_eq!(odd_line("; a comment\nA=1\nredis://:secret@host"), Some(3));
}

#[test]
fn the_first_releases_file_is_read_whole() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../verify/released/e3ac7e3/data/leasehold.env");
    // An empty argument hides the developer's variable.
    let argument = |name: &str| Some(if name == "LEASEHOLD_CONFIG" { path } else { "" }.to_owned());
    let builder = leasehold::internal::builder_from_env(argument, |warning| panic!("{warning}")).unwrap();
    let expected = r#"endpoints: ["10.0.0.1:6379", "10.0.0.2:6380", "10.0.0.3:6379"], namespace: "shop""#;
    assert!(format!("{builder:?}").contains(expected), "{builder:?}");
}
