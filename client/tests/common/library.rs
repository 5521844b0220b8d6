//! Calls the function library on a real server without a client. Shared by several test programs.
#![allow(unreachable_pub, dead_code, clippy::unwrap_used, reason = "two test programs use it")]

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use leasehold_proto::server::library::{LIBRARY, LIBRARY_VERSION, Library};
use leasehold_proto::wire::{
    Arguments, BatchReply, Field, decode_batch, decode_join, decode_lock_records, decode_number,
};
use leasehold_proto::{
    Action, ClientId, JoinReply, JoinRequest, LeaseName, LockRecord, Operation, OwnerId, Reply, Space,
};
use leasehold_test_servers::{self as servers, CommandError, Server};

/// The space used by the tests.
pub const SPACE: &str = "lh@0";

/// Follows a voter text whose mark is left out.
pub const UNMARKED: char = '!';

/// The same, for the client's encoder.
pub fn space() -> Space {
    Space { namespace: "lh".to_owned(), database: 0 }
}

/// Loads the library, replacing any existing one.
pub fn load(server: &Server) {
    server.command(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]).unwrap();
}

/// Calls a function. `Err` is the server's error.
pub fn call(server: &Server, function: &str, rest: &[&str]) -> Result<servers::Reply, String> {
    let args: Vec<&str> = ["FCALL", function, "0"].iter().chain(rest).copied().collect();
    server.command(&args).map_err(|error| match error {
        CommandError::Refused { message, .. } => message,
        other => panic!("{other}"),
    })
}

/// Sends a request to join a set.
pub fn join(server: &Server, request: &JoinRequest) -> Result<JoinReply, String> {
    let arguments = Arguments::encode_join(&space(), request);
    let reply = call(server, "lh_join", &with(&[SPACE], &arguments))?;
    let mut fields = fields(&reply);
    if fields[1] == Field::Int(16) {
        fields.extend([Field::Int(0), Field::Text(b"-"), Field::Text(b"")]);
        fields.extend([Field::Text(b""), Field::Int(0), Field::Int(-1), Field::Text(b"")]);
    }
    Ok(decode_join(fields.into_iter()).unwrap())
}

/// A voter text with which these functions send a batch as 0.2.0 does, without the mark.
pub fn unmarked(voter: &str) -> String {
    format!("{voter}{UNMARKED}")
}

/// The record of each name.
pub fn show(server: &Server, names: &[LeaseName]) -> Vec<LockRecord> {
    let reply = call(server, "lh_show", &with(&[SPACE], &Arguments::encode_names(names))).unwrap();
    decode_lock_records(fields(&reply).into_iter(), names.len()).unwrap()
}

/// One page of the keys in the library's memory, and the next cursor.
pub fn page(server: &Server, prefix: &str, cursor: &str) -> (String, Vec<String>) {
    let reply = call(server, "lh_copies", &[SPACE, cursor, prefix]).unwrap();
    let servers::Reply::Array(parts) = &reply else { panic!("{reply}") };
    let [cursor, servers::Reply::Array(keys)] = &parts[..] else { panic!("{reply}") };
    (cursor.to_string(), keys.iter().map(ToString::to_string).collect())
}

/// All pages.
pub fn list(server: &Server, prefix: &str) -> Vec<Vec<String>> {
    let next = |(cursor, _): &(String, _)| (cursor != "0").then(|| page(server, prefix, cursor));
    std::iter::successors(Some(page(server, prefix, "0")), next).map(|(_, keys)| keys).collect()
}

/// How many wait for a lock on this server.
pub fn waiters(server: &Server, name: &str) -> u32 {
    show(server, &[LeaseName::from_text(name).unwrap()])[0].waiters
}

/// Queues a request that has waited for a minute, as a process would that then stops.
pub fn wait_once(server: &Server, name: &str, client: ClientId, ttl_ms: u32) {
    let JoinReply { voter, server_time_us: proposal, .. } = join(server, &JoinRequest::Look).unwrap();
    let action = Action::AcquireOrWait { ttl_ms, proposal, ticket: proposal - 60_000_000 };
    let operation = Operation { name: LeaseName::new(name).unwrap(), owner: OwnerId::of(client, 1), action };
    let reply = run(server, &voter.unwrap(), &[operation]).unwrap();
    assert!(
        matches!(&reply, BatchReply::Done { replies, .. } if matches!(replies[..], [Reply::Waiting { .. }])),
        "{reply:?}"
    );
}

/// A possible next version of the library, with an additional field in its record and in a reply.
pub fn next_version() -> Library {
    let version = |number| format!("\nlocal LIBRARY_VERSION = {number}\n");
    let changes = [
        (version(LIBRARY_VERSION), version(LIBRARY_VERSION + 1)),
        (" replaced=%s',".to_owned(), " replaced=%s color=red',".to_owned()),
        ("lack_text()}".to_owned(), "lack_text(), 'red'}".to_owned()),
    ];
    let text = changes.iter().fold(LIBRARY.to_owned(), |text, (now, next)| {
        assert_eq!(text.matches(now).count(), 1, "{now}");
        text.replace(now, next)
    });
    Library { text: text.leak(), version: LIBRARY_VERSION + 1 }
}

/// Library 16 behind a translation, so that this client can stand in for one of 0.2.0 until another client replaces that library.
/// In an ordinary set, each process has the id of its member.
pub fn last_release() -> Library {
    const TRANSLATED: &str = "
    for at = 1, 2 do arguments[at] = arguments[at] and (string.gsub(arguments[at], '^(.*%x:%x.*)%+$', '%1')) end
    local reply = call_it(arguments)
    if (name ~= 'lh_join' and name ~= 'lh_look') or type(reply) ~= 'table' or reply[2] ~= 16 then return reply end
    local entries, times = {}, {}
    for id in string.gmatch(reply[7], '(%x+)@') do entries[#entries + 1], times[#times + 1] = id .. ':1', 0 end
    if reply[3] ~= '' and not string.find(reply[7], '^failovers;') then reply[12], reply[14] = reply[4], '1 1 0 ' .. table.concat(entries, ',') end
    if reply[14] ~= '' then reply[14] = reply[14] .. ' ' .. table.concat(times, ',') .. ' 32767' end
    for _, field in ipairs({0, '-', '', 'nowhere', 1, -1, ''}) do reply[#reply + 1] = field end
    return reply";
    let released = released(16);
    Library { text: released.text.replace("return call_it(arguments)", TRANSLATED).leak(), ..released }
}

/// Runs a batch for this voter text, with the function that a client would call.
pub fn run(server: &Server, voter: &str, operations: &[Operation]) -> Result<BatchReply, String> {
    let (function, arguments) = Arguments::encode_shortest(&space(), voter, operations);
    run_with(server, function.name(), operations, &arguments)
}

/// Runs a batch with one of the functions for this.
pub fn run_by(
    server: &Server,
    function: &str,
    voter: &str,
    operations: &[Operation],
) -> Result<BatchReply, String> {
    run_with(server, function, operations, &Arguments::encode(&space(), voter, operations))
}

fn run_with(
    server: &Server,
    function: &str,
    operations: &[Operation],
    arguments: &Arguments,
) -> Result<BatchReply, String> {
    let mark = format!("{UNMARKED}+");
    let words =
        Vec::from_iter(with(&[], arguments).into_iter().map(|word| word.strip_suffix(&mark).unwrap_or(word)));
    let reply = call(server, function, &words)?;
    let read = match reply.integer() {
        Some(number) => decode_number(number, operations),
        None => decode_batch(fields(&reply).into_iter(), operations.len()),
    };
    Ok(read.unwrap())
}

/// All words of a call.
pub fn with<'a>(first: &[&'a str], rest: &'a Arguments) -> Vec<&'a str> {
    let rest = rest.iter().map(|argument| std::str::from_utf8(argument).unwrap());
    first.iter().copied().chain(rest).collect()
}

/// Converts a reply of the library for the client's decoder.
pub fn fields(reply: &servers::Reply) -> Vec<Field<'_>> {
    let servers::Reply::Array(items) = reply else { panic!("not a reply of the library: {reply}") };
    let field = |item| match item {
        &servers::Reply::Integer(number) => Field::Int(number),
        servers::Reply::Text(text) => Field::Text(text.as_bytes()),
        _ => Field::Other,
    };
    items.iter().map(field).collect()
}

/// The libraries in `verify/released/`, oldest first.
pub fn all_released() -> &'static [Library] {
    static ALL: LazyLock<Vec<Library>> = LazyLock::new(|| {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../verify/released");
        // Version 4 is an argument in an append-only file, whose lines end with CR LF. Its own lines do not.
        let file = fs::read_to_string(root.join("e3ac7e3/data/server-0.aof")).unwrap();
        let first = file.split("\r\n").find(|argument| argument.starts_with("#!lua")).unwrap().to_owned();
        let read = |release: fs::DirEntry| fs::read_to_string(release.path().join("data/library.lua")).ok();
        let later = fs::read_dir(root).unwrap().map(Result::unwrap).filter_map(read);
        let library = |text: String| {
            let version = text.lines().find_map(|line| line.strip_prefix("local LIBRARY_VERSION = "));
            Library { version: version.unwrap().parse().unwrap(), text: text.leak() }
        };
        let mut all: Vec<_> = later.chain([first]).map(library).collect();
        all.sort_by_key(|library| library.version);
        all
    });
    &ALL
}

/// The library of a release whose servers are frozen: 4, 6, 8, 15 or 16.
pub fn released(version: u32) -> Library {
    *all_released().iter().find(|library| library.version == version).expect("the version was released")
}
