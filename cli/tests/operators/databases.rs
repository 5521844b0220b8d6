//! A URL with a wrong database number gives no second set.

use leasehold_test_servers::{Data, Fsync, Persistence, Server, ServerOptions};

use crate::support::{Shell, Told as _};

const TRY: &str = "run job -n -- true";
const IN_NINE: &str = "its namespace has a set in database 9";

/// A server whose set is in database 9.
fn start() -> Server {
    let options =
        ServerOptions { persistence: Persistence::AppendOnly(Fsync::Never), ..ServerOptions::default() };
    let server = Server::start(options).unwrap();
    shell(&server, "/9").ok("members new");
    server
}

fn shell(server: &Server, database: &str) -> Shell {
    Shell::new(server.url() + database)
}

#[test]
fn no_set_is_created_beside_one_in_another_database_whether_the_memory_or_the_key_tells() {
    for forgotten in ["nothing", "key", "memory"] {
        let mut server = start();
        match forgotten {
            "key" => drop(server.ask("FLUSHALL").unwrap()),
            "memory" => server.restart(Data::Keep).unwrap(),
            _ => {}
        }
        for database in ["", "/0", "/8"] {
            let wrong = shell(&server, database);
            wrong.exits(125, TRY).has("namespace lh in database 9").lacks("members create");
            for words in ["members create", "doctor --auto-create on"] {
                wrong.fails(words).has(IN_NINE).has("(/9)");
            }
            wrong.exits(125, "run job -n --auto-create on -- true").has(IN_NINE);
            wrong.fails("members show").has("belongs to no set");
        }
    }
}

#[test]
fn another_namespace_and_a_declaration_get_their_sets() {
    let server = start();
    shell(&server, "").ok("members create --namespace lh:shop");
    shell(&server, "/1").ok("members new");
    shell(&server, "/1").ok(TRY);
}

#[test]
fn applications_that_differ_only_by_their_database_say_so_in_their_namespace() {
    let server = start();
    shell(&server, "/2").ok("members create --namespace lh@2").has("the set is made");
    // It is the same set under both names.
    shell(&server, "/2").fails("members show").has("in quarantine");
    shell(&server, "/3").exits(125, "run job -n --auto-create on --namespace lh@3 -- true").has("quarantine");
    shell(&server, "")
        .fails("members create --namespace lh@2")
        .has("names database 2, but the URLs name database 0");
}

/// Each may have looked before the other had begun.
#[test]
fn a_set_that_was_begun_beside_one_in_another_database_does_not_start() {
    let server = start();
    server.ask("FCALL lh_join 0 lh@0 look").unwrap();
    let record = server.ask("GET lh:member").unwrap();
    let id = record.split(' ').find_map(|field| field.strip_prefix("id=")).unwrap();
    let members = format!("{id}@127.0.0.1:{}", server.port());
    server.ask(&format!("FCALL lh_join 0 lh@0 accept {id} {id} 30000 {members} -")).unwrap();
    shell(&server, "").exits(125, TRY).has(IN_NINE);
}

#[test]
fn doctor_says_what_auto_create_risks_on_servers_that_keep_their_data() {
    const RISK: &str = "makes a second set, which gives two holders";
    let server = start();
    shell(&server, "/9").ok("doctor").lacks(RISK);
    shell(&server, "/9").ok("doctor --auto-create on").has("LEASEHOLD_AUTO_CREATE=on is needless").has(RISK);
    server.ask("CONFIG SET appendonly no").unwrap();
    shell(&server, "/9").ok("doctor --auto-create on").lacks(RISK);
}
