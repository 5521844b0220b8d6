//! Words a remedy for Rust, Python or the shell. A command works when it is pasted, and says what it costs.

use super::{Action, Check, Part, RedisCli, Remedy, Setting};
use crate::validity::TTL_MS_MAX;

/// Follows each command that replaces a set.
const PRICE: &str = " (this ends all leases, and a scheduled job may be skipped)";
/// Follows each command that allows failovers.
const ONE_PRIMARY: &str =
    ". With only one primary, a failover can then give two holders, if the old primary still runs";
/// Follows each advice to stop evicting.
pub const NO_EVICTION: &str =
    " (only if no application relies on eviction there: a full server then refuses every write)";
/// How a server leaves its sets. Deleting its keys would not do that, and they may be an application's.
const RETIRE: &str =
    "take it out of its set, which keeps all other data (\"Retire a server\" in docs/maintain.md)";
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
    /// Whether that name ends with `@DATABASE`, by which the reader says that other databases may have the same namespace.
    pub names_database: bool,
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
                 spare, a second set would give two holders. Only then run {}{}",
                self.create(if *failovers { " --failovers" } else { "" }),
                if *failovers && self.reader.urls.len() == 1 { ONE_PRIMARY } else { "" }
            ),
            Action::AllowFailovers if self.reader.is_python => format!("call allow_failovers() once{PRICE}{ONE_PRIMARY}"),
            Action::AllowFailovers => format!("run {}{PRICE}{ONE_PRIMARY}", self.command("members failovers on")),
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
            Action::Readdress { old, to, ttl_ms } => format!(
                "make sure that no server still runs at {}, because that would give two holders. Only then run {}{PRICE}",
                old.join(" or "),
                self.command_for("members move", to, &[("--to", join_urls(to)), max_ttl(*ttl_ms)])
            ),
            Action::Replace { old, new } => {
                let words = format!("members replace {} {}", quoted(old), quoted(new));
                format!("run {} (this ends no lease)", self.command(&words))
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
                 primaries\" in docs/cluster.md). That keeps the URL, but gives up every key in those slots, also an application's, and \
                 a scheduled job may be skipped"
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
            Action::Retire => RETIRE.to_owned(),
            Action::UpgradeLibrary => format!(
                "run {} as the Redis user admin, or another with +function|load; a library that is loaded by hand costs a quarantine",
                self.command("doctor")
            ),
            Action::LoadLibrary(RedisCli(server)) => {
                format!("load it: `redis-cli{server} -x FUNCTION LOAD < deploy/leasehold.lua`")
            }
            Action::DetachReplica => format!(
                "if no application relies on the replica, detach it (REPLICAOF NO ONE on the replica). Its copy could grant the same \
                 leases, so then {RETIRE}"
            ),
            Action::PromoteReplica => {
                "REPLICAOF NO ONE makes it a server of its own, so that it gets no more of any application's writes. That gives two \
                 holders if its primary still runs, and is the only server of its set"
                    .to_owned()
            }
            Action::SwitchToCopy => {
                "stop the original, and only then restart the copy: otherwise it grants beside valid leases. A scheduled job \
                 may be skipped, because the copy does not know its latest start"
                    .to_owned()
            }
            Action::DropCopy => format!("give all clients the address of one. Then switch the other off, or {RETIRE}"),
            Action::StopEvicting => format!("give the locks a server of their own, or set its maxmemory-policy to noeviction{NO_EVICTION}"),
            Action::StartAppending(server) => format!(
                "first {} as an administrator, which stores all of its keys, also an application's. Wait until INFO persistence \
                 shows aof_rewrite_scheduled:0, aof_rewrite_in_progress:0 and aof_last_bgrewrite_status:ok. Only then change its \
                 configuration file too: a server that starts with that setting and without the file loses all its data",
                server.send("CONFIG SET appendonly yes")
            ),
            Action::Configure(server, setting) => format!(
                "{}{}, and change its configuration file too; a managed service has it among its settings instead",
                server.send(&format!("CONFIG SET {setting}")),
                condition(setting)
            ),
            Action::RewriteFile(server) => format!(
                "read its log, and free space on its disk. If a snapshot has failed, then {}, because only a snapshot that \
                 succeeds ends the refusal. If it has an append-only file, also {}: a full disk can damage that file, so that the \
                 server's next start fails",
                server.send("BGSAVE"),
                server.send("BGREWRITEAOF")
            ),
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

impl RedisCli {
    /// Tells the reader to send this command.
    fn send(&self, command: &str) -> String {
        // Without options, `redis-cli` would reach some other server.
        if self.0.is_empty() {
            format!("send it {command}")
        } else {
            format!("run `redis-cli{} {command}`", self.0)
        }
    }
}

/// When a setting does no harm to the server's other users.
fn condition(setting: &str) -> &'static str {
    match setting.split(' ').next() {
        Some("maxmemory") => " (only if its machine has that much memory)",
        Some("maxmemory-policy") => NO_EVICTION,
        _ => "",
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
