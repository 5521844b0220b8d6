//! Reads the URLs of endpoints, and shows them without passwords.

use std::sync::Once;

pub(crate) use leasehold::internal::settings::without_password;
use leasehold::internal::settings::{self, Named, endpoint, space};
use loadgen_record::Error;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use url::Url;

/// What is percent-encoded in a socket's path.
const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// An environment variable, read as the client reads it. `None` if it is empty.
pub fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(settings::unquoted(&value).to_owned()).filter(|value| !value.is_empty())
}

/// The URL of the one PostgreSQL server. Its options may contain commas, so it is not split.
pub(super) fn postgres(lists: &[String]) -> Result<Vec<String>, Error> {
    let is_server = |url: &str| url.starts_with("postgres://") || url.starts_with("postgresql://");
    match lists {
        [url] if is_server(url) && url.matches("://").count() == 1 => Ok(lists.to_vec()),
        _ => {
            let urls = without_passwords(&lists.join(","));
            let expected = "write postgres://user[:password]@host[:port]/database";
            Err(format!("{urls} is not one PostgreSQL server; {expected}").into())
        }
    }
}

/// The URLs of etcd members.
pub(super) fn etcd(lists: &[String]) -> Result<Vec<String>, Error> {
    let urls = split(lists)?;
    match urls.iter().find(|url| !Url::parse(url).is_ok_and(|url| url.scheme() == "http")) {
        None => Ok(urls),
        Some(url) => {
            let url = without_password(url);
            Err(format!("endpoint {url} is not an etcd URL; write http://host:port").into())
        }
    }
}

/// The URLs of Redis endpoints, in any spelling that leasehold takes. Returns them in the spelling that every
/// library takes. `login` is the user and password for URLs without a password.
pub(super) fn redis(
    lists: &[String],
    login: Option<&(Option<String>, String)>,
) -> Result<Vec<String>, Error> {
    let given = split(lists)?;
    if given.iter().any(|url| is_looked_up(url)) {
        return looked_up(given, login);
    }
    let (mut urls, mut labels) = (Vec::new(), Vec::new());
    for url in given {
        let mut named = endpoint(&url).map_err(|error| {
            format!("{error}\n  write redis://[user[:password]@]host[:port], or rediss:// for TLS")
        })?;
        let Named { label, database, .. } = &named;
        if labels.contains(&(label.clone(), *database)) {
            return Err(
                format!("endpoint {label} is named twice; each vote needs a server of its own").into()
            );
        }
        labels.push((label.clone(), *database));
        named.login = named.login.or_else(|| login.cloned());
        urls.push(spelled(&named));
    }
    let count = urls.len();
    if !count.is_multiple_of(2) {
        return Ok(urls);
    }
    let fewer = count.saturating_sub(1);
    Err(format!("{count} endpoints tolerate no more failures than {fewer} do; give an odd number, usually 3")
        .into())
}

/// Names the endpoints whose certificates are not verified, once for all runs of a command.
pub(super) fn warn_if_unverified(urls: &[String]) {
    static WARNED: Once = Once::new();
    let Ok(tls) = settings::tls(variable) else { return };
    let mut urls = urls.to_vec();
    urls.dedup();
    urls.retain(|url| url.starts_with("rediss"));
    let unverified = settings::unverified(&leasehold::Client::builder().endpoints(urls).tls(tls));
    if !unverified.is_empty() {
        WARNED.call_once(|| log!("warning: {}: {}", unverified.join(", "), settings::UNVERIFIED));
    }
}

/// Whether a cluster or a Sentinel tells where the URL's server is.
pub(crate) fn is_looked_up(url: &str) -> bool {
    let scheme = url.split_once("://").map_or("", |(scheme, _)| scheme).to_ascii_lowercase();
    scheme.ends_with("-cluster") || scheme.ends_with("-sentinel")
}

/// URLs of a cluster or of Sentinels. A cluster is three endpoints, so its URL is returned three times.
fn looked_up(urls: Vec<String>, login: Option<&(Option<String>, String)>) -> Result<Vec<String>, Error> {
    space(&leasehold::Client::builder().endpoints(&urls))?;
    let spelled = urls.iter().filter_map(|url| url.split_once("://")).map(|(scheme, rest)| {
        let scheme = scheme.to_ascii_lowercase().replace("valkey", "redis");
        let login = login_in_url(login.filter(|_| !rest.contains('@')));
        format!("{scheme}://{login}{rest}")
    });
    let urls: Vec<String> = spelled.collect();
    Ok(match urls.as_slice() {
        [url] if url.split("://").next().is_some_and(|scheme| scheme.ends_with("-cluster")) => {
            vec![url.clone(); 3]
        }
        _ => urls,
    })
}

fn split(lists: &[String]) -> Result<Vec<String>, Error> {
    let urls: Vec<String> = lists.iter().flat_map(|list| settings::urls(list)).collect();
    if urls.is_empty() {
        Err("--endpoints is empty; omit it to have servers started".into())
    } else {
        Ok(urls)
    }
}

/// `user:password@`, or nothing.
fn login_in_url(login: Option<&(Option<String>, String)>) -> String {
    let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
    login.map_or_else(String::new, |(user, password)| {
        format!("{}:{}@", encoded(user.as_deref().unwrap_or("")), encoded(password))
    })
}

fn spelled(Named { label, is_socket, tls, database, login, tls_query }: &Named) -> String {
    let login = login_in_url(login.as_ref());
    let (scheme, place, before_database) = match (is_socket, tls) {
        (true, _) => ("unix", utf8_percent_encode(label, IN_PATH).to_string(), "?db="),
        (false, true) => ("rediss", label.clone(), "/"),
        (false, false) => ("redis", label.clone(), "/"),
    };
    let database = if *database == 0 { String::new() } else { format!("{before_database}{database}") };
    format!("{scheme}://{login}{place}{database}{tls_query}")
}

/// A list of URLs without users, passwords and options.
pub(crate) fn without_passwords(list: &str) -> String {
    // What is no URL may be the end of a password in an option.
    let urls = settings::urls(list).into_iter().filter(|url| url.contains("://"));
    urls.map(|url| without_password(&url)).collect::<Vec<_>>().join(",")
}

/// The passwords in a URL, in each spelling that a program may print. The longest come first.
pub(crate) fn passwords(url: &str) -> Vec<String> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let before_host =
        rest.rsplit_once('@').and_then(|(login, _)| login.split_once(':')).map(|(_, password)| password);
    let options = rest.split(['?', '&']).filter_map(|option| {
        option.strip_prefix("password=").or_else(|| option.strip_prefix("sentinelPassword="))
    });
    let mut spellings = Vec::new();
    for written in before_host.into_iter().chain(options).filter(|written| !written.is_empty()) {
        let plain = percent_decode_str(written).decode_utf8_lossy().into_owned();
        let quoted = serde_json::json!(plain).to_string();
        spellings.extend([written.to_owned(), quoted[1..quoted.len() - 1].to_owned(), plain]);
    }
    spellings.sort_by_key(|spelling| std::cmp::Reverse(spelling.len()));
    spellings.dedup();
    spellings
}

/// `host:port` of a URL.
pub(crate) fn host_and_port(url: &str) -> Result<String, Error> {
    let url = over_tcp(url)?;
    // The URLs of Redis endpoints always have a port.
    let port = url.port().unwrap_or_else(|| if url.scheme() == "http" { 80 } else { 5432 });
    Ok(format!("{}:{port}", url.host_str().unwrap_or_default()))
}

/// The URL with its address replaced by a port on this machine.
pub(crate) fn redirected(url: &str, port: u16) -> Result<String, Error> {
    let mut url = over_tcp(url)?;
    url.set_host(Some("127.0.0.1"))?;
    url.set_port(Some(port)).map_err(|()| "a URL without a host has no port")?;
    Ok(url.into())
}

fn over_tcp(url: &str) -> Result<Url, Error> {
    if is_looked_up(url) {
        return Err("on a cluster or under Sentinels, --latency and faults of links need servers that loadgen starts; use --servers".into());
    }
    let parsed = Url::parse(url).ok().filter(Url::has_host);
    let shown = without_password(url);
    parsed.ok_or_else(|| {
        format!("--latency and faults of links need a host and a port, and {shown} has none").into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(list: &str) -> Result<String, String> {
        redis(&[list.to_owned()], None).map(|urls| urls.join(" ")).map_err(|error| error.to_string())
    }

    #[test]
    fn a_password_is_known_in_the_spellings_of_urls_json_and_plain_text() {
        assert_eq!(passwords("redis://u:a%22b@host"), ["a%22b", "a\\\"b", "a\"b"]);
        assert_eq!(passwords("postgres://host/db?user=me&password=s3cret"), ["s3cret"]);
        assert!(passwords("redis://host:6379").is_empty());
    }

    #[test]
    fn every_spelling_of_the_client_is_taken() {
        for (written, spelled) in [
            ("valkey://A", "redis://a:6379"),
            ("VALKEYS://a:7000/2", "rediss://a:7000/2"),
            ("redis://[::1]:7000", "redis://[::1]:7000"),
            ("redis://u:s3,c/r@t%25@a", "redis://u:s3%2Cc%2Fr%40t%25@a:6379"),
            ("redis+unix://:pw@/run/a b.sock?db=1", "unix://:pw@/run/a%20b.sock?db=1"),
            ("'redis://a', redis://b;redis://c,", "redis://a:6379 redis://b:6379 redis://c:6379"),
        ] {
            assert_eq!(read(written).as_deref(), Ok(spelled));
            assert_eq!(read(spelled).as_deref(), Ok(spelled), "the client reads it back");
        }
    }

    #[test]
    fn a_cluster_is_three_endpoints_and_a_sentinels_service_is_one() {
        let login = (None, "pw".to_owned());
        let urls = redis(&["valkey-cluster://a?node=b:1".to_owned()], Some(&login)).unwrap();
        assert_eq!(urls, ["redis-cluster://:pw@a?node=b:1"; 3]);
        assert_eq!(read("redis-sentinel://a?sentinelServiceName=x").unwrap().split(' ').count(), 1);
        assert!(read("redis-sentinel://a").unwrap_err().contains("sentinelServiceName"));
    }

    #[test]
    fn a_password_in_a_url_wins_over_the_variable() {
        let login = (Some("me".to_owned()), "pw".to_owned());
        let urls = redis(&["redis://a,redis://:own@b,redis://c".to_owned()], Some(&login)).unwrap();
        assert_eq!(urls, ["redis://me:pw@a:6379", "redis://:own@b:6379", "redis://me:pw@c:6379"]);
    }

    #[test]
    fn only_an_odd_number_of_different_servers_will_do() {
        let refused = |list: &str, because: &str| read(list).unwrap_err().contains(because);
        assert!(refused("redis://a,redis://b", "2 endpoints tolerate no more failures than 1"));
        assert!(refused("redis://a,redis://b,valkey://A:6379", "named twice"));
        assert!(refused(" ", "is empty"));
        for wrong in ["localhost:6379", "http://a", "redis://", "redis://a:port"] {
            assert!(refused(wrong, "write redis://"), "{wrong}");
        }
    }

    #[test]
    fn addresses_are_taken_out_and_replaced() {
        assert_eq!(host_and_port("redis://:p%40ss@host:7001/3").unwrap(), "host:7001");
        assert_eq!(host_and_port("postgres://me@[::1]/db").unwrap(), "[::1]:5432");
        assert_eq!(redirected("redis://u:p@host:7001/3", 9).unwrap(), "redis://u:p@127.0.0.1:9/3");
        assert_eq!(redirected("redis://host:6379", 9).unwrap(), "redis://127.0.0.1:9");
        assert!(host_and_port("unix:///run/a.sock").unwrap_err().to_string().contains("need a host"));
    }
}
