//! Reads scenario files. Errors name the file, the line and the key.

use std::path::Path;
use std::time::Duration;

use leasehold::internal::time_argument;
use leasehold_test_servers::{Data, Delay, LinkDirection, LinkFault};
use loadgen_record::text_file::read_text;
use serde::{Deserialize, Deserializer};
use toml::Spanned;

use super::fault::{ClockChange, Fault, FaultKind, Pick, Set, Start, When};
use super::load::Load;
use super::{Hold, Scenario, text};

/// The largest scenario. Parsing takes many times as much memory.
const FILE_MIB_MAX: u64 = 1;

/// An error in a scenario.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScenarioError {
    #[error("{file}:{line}: {complaint}")]
    Line { file: String, line: usize, complaint: String },
    #[error("cannot read the scenario {file}: {reason}")]
    Unreadable { file: String, reason: String },
    #[error("no scenario and no file is called {name:?}; there are {known}")]
    Unknown { name: String, known: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    about: String,
    #[serde(default)]
    speed_only: bool,
    #[serde(default)]
    load: Option<Spanned<Load>>,
    #[serde(default)]
    fault: Vec<Spanned<Entry>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    PauseNode,
    PauseEndpoint,
    KillEndpoint,
    StopEndpoint,
    Flush,
    FillCache,
    CopyEndpoint,
    Failover,
    Reshard,
    Clock,
    Partition,
    Latency,
    HalfOpen,
    LoseReply,
    Reset,
    Throttle,
    Stall,
}

/// A `[[fault]]` table, with the keys of all kinds.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    kind: Kind,
    #[serde(default, deserialize_with = "set")]
    nodes: Option<Set>,
    #[serde(default, deserialize_with = "set")]
    endpoints: Option<Set>,
    direction: Option<LinkDirection>,
    data: Option<Data>,
    #[serde(default, deserialize_with = "time")]
    lag: Option<Duration>,
    rate: Option<f64>,
    jump: Option<String>,
    #[serde(default, deserialize_with = "delay")]
    delay: Option<Delay>,
    #[serde(default, deserialize_with = "share")]
    share: Option<f64>,
    bytes_per_s: Option<u64>,
    #[serde(default, deserialize_with = "start")]
    start: Option<Start>,
    #[serde(default, deserialize_with = "time")]
    length: Option<Duration>,
    #[serde(default, deserialize_with = "time")]
    every: Option<Duration>,
    count: Option<u32>,
    #[serde(default, with = "text::time")]
    jitter: Duration,
    #[serde(default)]
    pick: Pick,
}

fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    text::time::deserialize(deserializer).map(Some)
}

fn start<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Start>, D::Error> {
    text::parsed::deserialize(deserializer).map(Some)
}

fn delay<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Delay>, D::Error> {
    Ok(Some(match text::parsed::deserialize(deserializer)? {
        Hold::Constant(delay) => Delay::Constant(delay),
        Hold::Uniform(least, most) => Delay::Uniform(least, most),
        Hold::Exponential(mean) => Delay::Exponential(mean),
    }))
}

/// Parses a share, which is a percentage or a number.
fn share<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Share {
        Text(String),
        Number(f64),
    }
    match Share::deserialize(deserializer)? {
        Share::Text(text) => text::share(&text).map(Some).map_err(serde::de::Error::custom),
        Share::Number(share) => Ok(Some(share)),
    }
}

/// Parses a set, which is a string or a list of numbers.
fn set<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Set>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Members {
        Text(String),
        List(Vec<u32>),
    }
    let set = match Members::deserialize(deserializer)? {
        Members::Text(text) => text.parse(),
        Members::List(members) => Set::of(members),
    };
    set.map(Some).map_err(serde::de::Error::custom)
}

impl Scenario {
    /// Reads a scenario file.
    pub fn read(path: &Path) -> Result<Self, ScenarioError> {
        let file = path.display().to_string();
        let text = read_text(path, FILE_MIB_MAX)
            .map_err(|reason| ScenarioError::Unreadable { file: file.clone(), reason })?;
        let name = path.file_stem().map_or_else(|| file.clone(), |stem| stem.to_string_lossy().into_owned());
        let mut scenario = Self::parse(&name, &file, &text)?;
        scenario.load.trace = scenario.load.trace.map(|trace| path.parent().unwrap_or(path).join(trace));
        Ok(scenario)
    }

    /// Parses a scenario. Error messages refer to it as `file`.
    pub fn parse(name: &str, file: &str, text: &str) -> Result<Self, ScenarioError> {
        let error = |at: usize, complaint: String| {
            let line = 1 + text.bytes().take(at).filter(|byte| *byte == b'\n').count();
            ScenarioError::Line { file: file.to_owned(), line, complaint }
        };
        let parsed: File = toml::from_str(text)
            .map_err(|wrong| error(wrong.span().map_or(0, |span| span.start), complaint(text, &wrong)))?;
        let load = match parsed.load {
            None => Load::default(),
            Some(load) => {
                let at = load.span().start;
                load.into_inner().checked().map_err(|complaint| error(at, complaint))?
            }
        };
        let fault = |entry: Spanned<Entry>| {
            let at = entry.span().start;
            entry.into_inner().fault().map_err(|complaint| error(at, complaint))
        };
        let faults = parsed.fault.into_iter().map(fault).collect::<Result<_, _>>()?;
        let tables: toml::Table = text.parse().unwrap_or_default();
        let stated =
            tables.get("load").and_then(toml::Value::as_table).into_iter().flat_map(toml::Table::keys);
        Ok(Self {
            name: name.to_owned(),
            about: parsed.about,
            speed_only: parsed.speed_only,
            load,
            stated: stated.cloned().collect(),
            faults,
            trace: None,
        })
    }
}

/// A right value for each key of `[load]`, and of `[[fault]]`.
const LOAD_EXAMPLES: &str = include_str!("../../../scenarios/calm.toml");
const FAULT_EXAMPLES: &str = r#"
kind = "pause-node"
nodes = "0-9"
endpoints = [0, 2]
direction = "both"
data = "discard"
lag = "1s"
rate = 1.05
jump = "-5s"
delay = "20ms"
share = "10%"
bytes_per_s = 10000
start = "5s"
length = "2s"
every = "10s"
count = 3
jitter = "1s"
pick = "spread"
"#;

/// What is wrong with a file. A value of the wrong type gets an example, in place of serde's words about Rust's types.
fn complaint(text: &str, wrong: &toml::de::Error) -> String {
    #[derive(Deserialize)]
    struct OnlyLoad {
        #[serde(rename = "load")]
        _load: Option<Load>,
    }
    let example = || {
        let openings = ["invalid type", "invalid value", "data did not match", "wanted "];
        let span =
            wrong.span().filter(|_| openings.iter().any(|opening| wrong.message().starts_with(opening)))?;
        let before = text.get(..span.start)?.trim_end().strip_suffix('=')?.trim_end();
        let key = before.rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '_').next()?;
        let is_of_load = toml::from_str::<OnlyLoad>(text).is_err_and(|error| error.span() == wrong.span());
        let mut examples = if is_of_load { LOAD_EXAMPLES } else { FAULT_EXAMPLES }.lines();
        let example = examples.find(|line| line.split(' ').next() == Some(key))?;
        Some(format!("{key} cannot be {}; write it like this: {example}", text.get(span)?.lines().next()?))
    };
    example().unwrap_or_else(|| wrong.message().to_owned())
}

impl Entry {
    fn fault(mut self) -> Result<Fault, String> {
        let kind = self.take_kind()?;
        let name = kind.name();
        let none = Set::These(Vec::new());
        let (nodes, endpoints) = match kind {
            FaultKind::PauseNode => (needed("nodes", self.nodes.take())?, none),
            FaultKind::CopyEndpoint | FaultKind::Failover { splits: true, .. } => {
                (needed("nodes", self.nodes.take())?, needed("endpoints", self.endpoints.take())?)
            }
            FaultKind::Link(..) => {
                (self.nodes.take().unwrap_or(Set::All), self.endpoints.take().unwrap_or(Set::All))
            }
            _ => (none, needed("endpoints", self.endpoints.take())?),
        };
        // Any key that the kind has not used does not belong to it.
        let left = [
            ("nodes", self.nodes.is_some()),
            ("endpoints", self.endpoints.is_some()),
            ("direction", self.direction.is_some()),
            ("data", self.data.is_some()),
            ("lag", self.lag.is_some()),
            ("rate", self.rate.is_some()),
            ("jump", self.jump.is_some()),
            ("delay", self.delay.is_some()),
            ("share", self.share.is_some()),
            ("bytes_per_s", self.bytes_per_s.is_some()),
        ];
        if let Some((key, _)) = left.into_iter().find(|(_, is_left)| *is_left) {
            return Err(format!("a fault of kind {name} has no {key:?}"));
        }
        let length = match (self.kind, self.length) {
            (Kind::Flush | Kind::Reshard, Some(_)) => {
                return Err(format!("a fault of kind {name} has no \"length\""));
            }
            (Kind::Flush | Kind::Reshard | Kind::Reset, None) => Some(Duration::ZERO),
            (Kind::Clock | Kind::FillCache, length) => length,
            (_, None) if kind == FaultKind::KillEndpoint(None) && self.every.is_none() => None,
            (_, None) => return Err(format!("a fault of kind {name} needs a \"length\"")),
            (_, length) => length,
        };
        if matches!(kind, FaultKind::Failover { lag, .. } if Some(lag) >= length) {
            return Err("\"length\" must be longer than \"lag\", which it includes".to_owned());
        }
        let every = self.every.filter(|every| !every.is_zero());
        if every.is_none() && (self.count.is_some() || self.pick == Pick::Spread) {
            return Err(
                "\"count\" and \"pick\" need \"every\": the time from one start to the next".to_owned()
            );
        }
        if every.is_some_and(|every| length.unwrap_or_default() + self.jitter >= every) {
            return Err("\"every\" must be longer than \"length\" and \"jitter\" together".to_owned());
        }
        let Self { start, count, jitter, pick, .. } = self;
        let start = start.unwrap_or(Start::After(Duration::ZERO));
        Ok(Fault { kind, nodes, endpoints, when: When { start, length, every, count, jitter, pick } })
    }

    fn take_kind(&mut self) -> Result<FaultKind, String> {
        let fault = match self.kind {
            Kind::PauseNode => return Ok(FaultKind::PauseNode),
            Kind::PauseEndpoint => return Ok(FaultKind::PauseEndpoint),
            Kind::KillEndpoint if self.length.is_none() && self.data.is_none() => {
                return Ok(FaultKind::KillEndpoint(None));
            }
            Kind::KillEndpoint => {
                return Ok(FaultKind::KillEndpoint(Some(needed("data", self.data.take())?)));
            }
            Kind::StopEndpoint => return Ok(FaultKind::StopEndpoint),
            Kind::Flush => return Ok(FaultKind::Flush),
            Kind::FillCache => return Ok(FaultKind::FillCache),
            Kind::CopyEndpoint => return Ok(FaultKind::CopyEndpoint),
            Kind::Failover => {
                return Ok(FaultKind::Failover {
                    lag: self.lag.take().unwrap_or_default(),
                    splits: self.nodes.is_some(),
                });
            }
            Kind::Reshard => return Ok(FaultKind::Reshard),
            Kind::Clock => return self.clock().map(FaultKind::Clock),
            Kind::Partition => LinkFault::Partition,
            Kind::Latency => LinkFault::Latency(needed("delay", self.delay.take())?),
            Kind::HalfOpen => LinkFault::HalfOpen,
            Kind::LoseReply => match needed("share", self.share.take())? {
                share if share > 0.0 && share <= 1.0 => LinkFault::LoseReply { share },
                _ => return Err("\"share\" must be over 0 and at most 1, or \"100%\"".to_owned()),
            },
            Kind::Reset => LinkFault::Reset,
            Kind::Throttle => {
                LinkFault::Throttle { bytes_per_s: needed("bytes_per_s", self.bytes_per_s.take())?.max(1) }
            }
            Kind::Stall => LinkFault::Stall,
        };
        Ok(FaultKind::Link(self.direction.take().unwrap_or(LinkDirection::Both), fault))
    }

    fn clock(&mut self) -> Result<ClockChange, String> {
        match (self.rate.take(), self.jump.take()) {
            (Some(rate), None) if (0.1..=10.0).contains(&rate) => Ok(ClockChange::Rate(rate)),
            (Some(_), None) => Err("\"rate\" of a clock must be 0.1 to 10".to_owned()),
            (None, Some(jump)) => {
                let jump = time_argument::signed(jump.trim_start_matches('+'));
                let jump = jump.map_err(|why| format!("\"jump\" may be negative; {why}"))?;
                Ok(ClockChange::JumpMs(i64::try_from(jump.as_millis()).unwrap_or(i64::MAX)))
            }
            _ => Err("a fault of kind clock needs either \"rate\" or \"jump\"".to_owned()),
        }
    }
}

fn needed<T>(key: &str, found: Option<T>) -> Result<T, String> {
    found.ok_or_else(|| format!("this kind of fault needs {key:?}"))
}
