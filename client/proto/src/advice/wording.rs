//! Words a remedy for Rust, Python or the shell. A command works when it is pasted, and says what it costs.

use super::{Action, Check, Part, RedisCli, Remedy, Setting};
use crate::validity::TTL_MS_MAX;

/// Follows each command that replaces a set.
const PRICE: &str = " (this ends all leases, and a scheduled job may be repeated or skipped)";
/// Follows a remedy with a command, for Python.
const NOT_IN_PACKAGE: &str = " (the command `leasehold` is not in this package: see docs/deploy.md)";

/// Where a client's settings come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// Environment variables, or a file with them.
    #[default]
    Environment,
    /// Calls to the builder.
    Code,
    /// The fields of `Settings`, which are also Python's arguments.
    Settings,
}

/// Who reads a remedy: how their client is configured, and how they name its endpoints to the command `leasehold`.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Reader {
    /// Each endpoint's URL, without user and password. Empty for endpoints in memory.
    pub urls: Vec<String>,
    /// The namespace, if the reader has named one.
    pub namespace: Option<String>,
    /// Whether the endpoints need a password or a certificate, which no message shows.
    pub has_secrets: bool,
    /// Whether their Sentinels need a password, which only a URL can give.
    pub has_sentinel_login: bool,
    /// Whether the reader's clients create a set on empty servers.
    pub creates_sets: bool,
    /// Where the settings come from.
    pub origin: Origin,
    /// Whether the reader uses the Python package.
    pub is_python: bool,
}

/// The words of a remedy so far.
struct Text<'a> {
    reader: &'a Reader,
    words: String,
    has_command: bool,
}

impl Reader {
    /// The remedy in words.
    #[must_use]
    pub fn word(&self, remedy: &Remedy) -> String {
        let mut text = Text { reader: self, words: String::new(), has_command: false };
        text.add(remedy);
        text.words + if self.is_python && text.has_command { NOT_IN_PACKAGE } else { "" }
    }

    const fn name(&self, setting: Setting) -> &'static str {
        let [variable, code, field] = match setting {
            Setting::Failovers if self.is_python => return "failovers=True",
            Setting::AutoCreate if self.is_python => return "auto_create=True",
            Setting::TlsInsecure if self.is_python => return "tls_insecure=True",
            Setting::Login => [
                "LEASEHOLD_USER and LEASEHOLD_PASSWORD",
                "ClientBuilder::credentials",
                "the settings user and password",
            ],
            Setting::Namespace => {
                ["LEASEHOLD_NAMESPACE", "ClientBuilder::namespace", "the setting namespace"]
            }
            Setting::AutoCreate => [
                "LEASEHOLD_AUTO_CREATE=on",
                "ClientBuilder::auto_create(true)",
                "the setting auto_create = true",
            ],
            Setting::Failovers => {
                ["LEASEHOLD_FAILOVERS=on", "ClientBuilder::failovers", "the setting failovers"]
            }
            Setting::TlsRoots => {
                ["LEASEHOLD_TLS_CA", "Tls::roots_file or Tls::roots_pem", "the setting tls_ca"]
            }
            Setting::TlsIdentity => [
                "LEASEHOLD_TLS_CERT and LEASEHOLD_TLS_KEY",
                "Tls::identity_files or Tls::identity_pem",
                "the settings tls_cert and tls_key",
            ],
            Setting::TlsServerName => {
                ["LEASEHOLD_TLS_SERVER_NAME", "Tls::server_name", "the setting tls_server_name"]
            }
            Setting::TlsInsecure => {
                ["LEASEHOLD_TLS_INSECURE=on", "Tls::insecure", "the setting tls_insecure"]
            }
        };
        match self.origin {
            Origin::Environment => variable,
            Origin::Code => code,
            Origin::Settings => field,
        }
    }
}

impl Text<'_> {
    fn add(&mut self, remedy: &Remedy) {
        for part in &remedy.0 {
            let words = match part {
                Part::Words(words) => words.to_string(),
                Part::Setting(setting) => self.reader.name(*setting).to_owned(),
                Part::Check(Check::Doctor) => self.command("doctor"),
                Part::Check(Check::Wait) => self.command("doctor --wait"),
                Part::Check(Check::Show) => self.command("members show"),
                Part::Action(action) => self.action(action),
            };
            self.words += &words;
        }
    }

    /// An action as an imperative, with its conditions and its price.
    fn action(&mut self, action: &Action) -> String {
        match action {
            Action::CreateSet { failovers } => format!(
                "make sure that the clients use exactly this list, namespace and database: with a list from before a move, or on a \
                 spare, a second set would give two holders. Only then run {}",
                self.create(if *failovers { " --failovers" } else { "" })
            ),
            Action::AllowFailovers if self.reader.is_python => format!("call allow_failovers() once{PRICE}"),
            Action::AllowFailovers => format!("run {}{PRICE}", self.command("members failovers on")),
            Action::Move { from, to, gone, ttl_ms } => {
                let options = [("--gone", gone.join(",")), ("--to", join_urls(to)), max_ttl(*ttl_ms)];
                let run = format!("run {}{PRICE}", self.command_for("members move", from, &options));
                if gone.is_empty() {
                    return run;
                }
                format!(
                    "make sure that the old servers of {} are off for good, or have themselves lost their data: while they run \
                     with it, a new set gives two holders. Only then {run}",
                    gone.join(" and ")
                )
            }
            Action::MoveWithout(members) if members.contains(',') => {
                format!("add --gone {members}, but only once their old servers are off for good, or have lost their data")
            }
            Action::MoveWithout(member) => format!("add --gone {member}, but only once it is off for good"),
            Action::ChangeMaxTtl(ttl_ms) => {
                let words = format!("members move --max-ttl {}", ttl_ms.div_ceil(1_000));
                format!("run {}{PRICE}", self.command(&words))
            }
            Action::Spread { sets, ttl_ms } => {
                let (words, urls) = (format!("members spread --sets {sets}"), &self.reader.urls);
                format!("run {}{PRICE}", self.command_for(&words, urls, &[max_ttl(*ttl_ms)]))
            }
            Action::ReassignLostSlots => {
                "once a member's primary is off for good, give its slots to a running primary without another member (\"Lost \
                 primaries\" in docs/cluster.md). That keeps the URL, but a scheduled job may be repeated or skipped"
                    .to_owned()
            }
            Action::MoveSlot { slot, to } => {
                let words = to.as_ref().map_or_else(
                    || format!("add a primary, and move slot {slot} to it"),
                    |node| format!("move slot {slot} to a primary without a member of this set, such as {node}"),
                );
                words + "; leases continue meanwhile (\"Move slots\" in docs/cluster.md)"
            }
            Action::Forget(url) => {
                format!("run {}", self.command_for("members forget", std::slice::from_ref(url), &[]))
            }
            Action::UpgradeLibrary => format!(
                "run {} as the Redis user admin, or another with +function|load; a library that is loaded by hand costs a quarantine",
                self.command("doctor")
            ),
            Action::LoadLibrary(RedisCli(server)) => {
                format!("load it: `redis-cli{server} -x FUNCTION LOAD < deploy/leasehold.lua`")
            }
            Action::DetachReplica => {
                "detach it (REPLICAOF NO ONE on the replica) and delete the replica's data, which could grant the same leases".to_owned()
            }
            Action::PromoteReplica => {
                "REPLICAOF NO ONE makes it a server of its own, but gives two holders if that primary still runs, and is the only \
                 server of its set"
                    .to_owned()
            }
            Action::RestartSpare => "restart it, which ends the declaration".to_owned(),
            Action::RestartEmpty => {
                "restart this server without its data, and wait until it votes again before you restart the next one so".to_owned()
            }
            Action::SwitchToCopy => {
                "stop the original, and only then restart the copy: otherwise it grants beside valid leases. Scheduled jobs that \
                 have started since the copy was made may be repeated"
                    .to_owned()
            }
            Action::DropCopy => {
                "give all clients the address of one, and switch the other off, or make it that one's replica".to_owned()
            }
            Action::StopEvicting => {
                "give the locks a server of their own, or set its maxmemory-policy to noeviction".to_owned()
            }
            // Without options, `redis-cli` would reach some other server.
            Action::Configure(RedisCli(server), setting) if server.is_empty() => format!("send it CONFIG SET {setting}"),
            Action::Configure(RedisCli(server), setting) => format!(
                "run `redis-cli{server} CONFIG SET {setting}`, and change its configuration file too; a managed service has it among \
                 its settings instead"
            ),
            Action::RewriteFile(RedisCli(server)) => {
                let send = |command| {
                    if server.is_empty() { format!("send it {command}") } else { format!("run `redis-cli{server} {command}`") }
                };
                format!(
                    "read its log, and free space on its disk. If a snapshot has failed, then {}, because only a snapshot that \
                     succeeds ends the refusal. If it has an append-only file, also {}: a full disk can damage that file, so that the \
                     server's next start fails",
                    send("BGSAVE"),
                    send("BGREWRITEAOF")
                )
            }
            Action::MoveKeyAway { server: RedisCli(server), key } => {
                format!("move the data away: `redis-cli{server} RENAMENX {} {}`", quoted(key), quoted(&format!("moved:{key}")))
            }
        }
    }

    /// The command that creates a set of the reader's endpoints. The Python package has its own.
    fn create(&mut self, flags: &str) -> String {
        if !self.reader.is_python {
            return self.command(&format!("members create{flags}"));
        }
        let urls = if self.reader.urls.is_empty() {
            "URL".to_owned()
        } else {
            quoted(&join_urls(&self.reader.urls))
        };
        self.line(&format!("python -m leasehold create {urls}{flags}"), &[])
    }

    /// A command for the reader's endpoints, in backquotes.
    fn command(&mut self, words: &str) -> String {
        self.command_for(words, &self.reader.urls, &[])
    }

    fn command_for(&mut self, words: &str, urls: &[String], options: &[(&str, String)]) -> String {
        self.has_command = true;
        // With --endpoints, the command reads no settings file.
        let auto_create = if self.reader.creates_sets && !urls.is_empty() { "on" } else { "" }.to_owned();
        let options =
            [&[("--endpoints", join_urls(urls))], options, &[("--auto-create", auto_create)]].concat();
        self.line(&format!("leasehold {words}"), &options)
    }

    /// A line for a shell, with the options that have a value, and the reader's namespace.
    fn line(&self, words: &str, options: &[(&str, String)]) -> String {
        let Reader { namespace, has_secrets, has_sentinel_login, .. } = self.reader;
        let namespace = [("--namespace", namespace.clone().unwrap_or_default())];
        let options = options.iter().chain(&namespace).filter(|(_, value)| !value.is_empty());
        let options: String = options.map(|(name, value)| format!(" {name} {}", quoted(value))).collect();
        let secrets =
            if *has_secrets { " (with your LEASEHOLD_USER, LEASEHOLD_PASSWORD or TLS settings)" } else { "" };
        let sentinels = if *has_sentinel_login { " (add your Sentinels' login to each URL)" } else { "" };
        format!("`{words}{options}`{secrets}{sentinels}")
    }
}

/// The option that keeps a longest TTL. Its value is empty if that is the default.
fn max_ttl(ttl_ms: u32) -> (&'static str, String) {
    ("--max-ttl", if ttl_ms < TTL_MS_MAX { ttl_ms.div_ceil(1_000).to_string() } else { String::new() })
}

/// A list of endpoints, as the command takes it. The members of a cluster share one URL, which names all their slots.
#[must_use]
pub fn join_urls(urls: &[String]) -> String {
    let slot = |url: &String| Some(format!("&slot={}", url.split_once("?slot=")?.1.split('&').next()?));
    match urls {
        [first, others @ ..] if slot(first).is_some() => {
            first.clone() + &others.iter().filter_map(slot).collect::<String>()
        }
        _ => urls.join(","),
    }
}

/// One word for a shell. The crate `shlex` would lengthen every user's build.
#[must_use]
pub fn quoted(word: &str) -> String {
    let is_plain = word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.,:/".contains(&byte));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
