//! `members replace`, and what lists from before a replacement or a move are told.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::sync::mpsc;
use std::time::Duration;

use leasehold::{Client, EndpointState, Lease};
use leasehold_test_servers::{Data, Fsync, Persistence, Server, ServerOptions, wait_until};

use crate::support::{Shell, Told as _};

const PATIENCE: Duration = Duration::from_secs(10);
const JOB: &str = "run report --min-interval 1d -- true";
const OLD: [usize; 3] = [0, 1, 2];
const NEW: [usize; 3] = [0, 1, 3];

/// A set of the first three servers, and two spares.
struct Site([Server; 5]);

impl Site {
    fn start(made: &str) -> Self {
        Self::with(made, &ServerOptions::default())
    }

    fn with(made: &str, options: &ServerOptions) -> Self {
        let site = Self([(); 5].map(|()| Server::start(options.clone()).unwrap()));
        site.shell(&OLD).ok(&format!("members new {made}"));
        site
    }

    fn list(&self, places: &[usize]) -> String {
        Vec::from_iter(places.iter().map(|&place| self.0[place].url())).join(",")
    }

    fn shell(&self, places: &[usize]) -> Shell {
        Shell::new(self.list(places))
    }

    fn address(&self, place: usize) -> String {
        format!("127.0.0.1:{}", self.0[place].port())
    }

    fn replace(&self, old: usize, new: usize) -> String {
        format!("members replace {} {}", self.address(old), self.0[new].url())
    }

    /// A field of a server's record.
    fn field(&self, place: usize, name: &str) -> String {
        let record = self.0[place].ask("GET lh:member").unwrap();
        record.split(' ').find_map(|field| field.strip_prefix(name)).unwrap().to_owned()
    }

    async fn hold(&self, places: &[usize]) -> (Client, Lease) {
        let builder = Client::builder().endpoints(self.list(places).split(',')).connect_timeout(PATIENCE);
        let client = builder.request_timeout(PATIENCE).connect().await.unwrap();
        let lease = client.lease("account").wait(PATIENCE).acquire().await.unwrap();
        (client, lease)
    }

    /// Checks that `doctor`, `status` and a job name the new list, and nothing that would bring the old server back.
    #[track_caller]
    fn assert_old_list_is_told(&self) {
        let shell = self.shell(&OLD);
        for told in [shell.fails("doctor"), shell.ok("status"), shell.ok("run other --wait 1m -- true")] {
            told.has("this list is outdated")
                .has(&format!("which adds {}", self.0[3].url()))
                .has("replacement of one more cuts its clients off")
                .lacks("start the server")
                .lacks("members move")
                .lacks("members replace");
        }
    }
}

fn lasting() -> ServerOptions {
    ServerOptions { persistence: Persistence::AppendOnly(Fsync::Never), ..ServerOptions::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_member_is_replaced_with_any_list_and_no_lease_or_start_is_lost() {
    for (made, listed) in
        [("", &OLD[..]), ("", &NEW), ("", &[0, 1]), ("", &[0, 1, 2, 3]), ("--failovers", &OLD)]
    {
        let mut site = Site::start(made);
        site.shell(&OLD).ok(JOB);
        let (_client, lease) = site.hold(&OLD).await;
        site.0[2].kill().unwrap();
        let told = site.shell(listed).ok(&site.replace(2, 3));
        told.has("is a member, and votes").has("a second replacement").has("keep it off");
        assert!(lease.is_valid(), "{made} {listed:?}");

        site.shell(&NEW).ok("doctor");
        site.shell(&NEW).ok("status account").has("account: held");
        let token = format!(":{},", lease.fencing_token());
        assert!(site.0[3].says("FCALL lh_show 0 lh@0 account", &token), "the new server has a copy");
        site.shell(&NEW).exits(121, JOB);
        assert!(site.0[3].says("GET lh:started:report", "period="));
        lease.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_client_uses_the_new_server_if_it_lists_it_and_else_says_which_url_to_add() {
    let mut site = Site::start("");
    let (outdated, lease) = site.hold(&OLD).await;
    let builder = Client::builder().endpoints(site.list(&NEW).split(',')).connect_timeout(PATIENCE);
    let prepared = builder.connect().await.unwrap();
    site.0[2].kill().unwrap();
    site.shell(&OLD).ok(&site.replace(2, 3));

    wait_until("the new server is used", || prepared.endpoints()[2].state == EndpointState::Ready).unwrap();
    let warnings = || leasehold::internal::warnings(&outdated).concat();
    wait_until("the client warns", || warnings().contains(&format!("adds {}", site.0[3].url()))).unwrap();
    let state = || outdated.endpoints()[2].state.to_string();
    wait_until("the dead server is explained", || state().contains("outdated")).unwrap();
    state().lacks("start the server");
    assert!(lease.is_valid());
}

#[test]
fn a_running_command_logs_which_url_to_add_after_each_replacement() {
    let mut site = Site::start("");
    let mut job = site.shell(&OLD).command("run long -- cat");
    let mut job = job.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (lines, (sender, log)) = (BufReader::new(job.stderr.take().unwrap()).lines(), mpsc::channel());
    std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
    let is_held = || site.shell(&OLD).command("status long --exit-code").output().unwrap().status.success();
    wait_until("the job runs", is_held).unwrap();

    for (old, new) in [(2, 3), (3, 4)] {
        site.0[old].kill().unwrap();
        site.shell(&[0, 1, old]).ok(&site.replace(old, new));
        let advice = format!("which adds {}", site.0[new].url());
        assert!(std::iter::from_fn(|| log.recv_timeout(PATIENCE).ok()).any(|line| line.contains(&advice)));
    }
    drop(job.stdin.take());
    assert!(job.wait().unwrap().success());
}

#[test]
fn a_running_old_server_leaves_even_if_it_is_not_listed_and_the_command_can_be_repeated() {
    let site = Site::start("");
    site.shell(&NEW).ok(&site.replace(2, 3)).has("has left the set");
    site.shell(&[2]).fails("members show").has("belongs to no set");
    let record = site.field(0, "members=");
    for listed in [OLD, NEW] {
        site.shell(&listed).ok(&site.replace(2, 3)).has("is a member, and votes");
    }
    assert_eq!(site.field(0, "members="), record);
    site.assert_old_list_is_told();

    site.shell(&OLD).fails(&site.replace(1, 4)).has(&site.address(3)).has("is not listed");
    site.shell(&NEW).ok(&site.replace(3, 4)).has("is a member, and votes");
}

#[test]
fn a_run_that_has_told_some_members_is_finished() {
    for told in [&[0][..], &[0, 1]] {
        let mut site = Site::start("");
        let (set, id) = (site.field(2, "set="), site.field(2, "id="));
        site.0[2].kill().unwrap();
        for &place in told {
            let request = format!("FCALL lh_join 0 lh@0 replace {set} {id} 1 {}", site.address(3));
            site.0[place].ask(&request).unwrap();
        }
        site.shell(&OLD).ok(&site.replace(2, 3)).has("is a member, and votes");
        site.shell(&NEW).ok("members show").has("3 of 3 members vote");
    }
}

#[test]
fn the_old_data_never_votes_again_although_all_servers_restart_from_snapshots() {
    let mut site = Site::with("--max-ttl 2", &ServerOptions::default().setting("save", "3600 1"));
    site.0.iter().for_each(|server| drop(server.ask("SAVE").unwrap()));
    site.0[2].kill().unwrap();
    site.shell(&OLD).ok(&site.replace(2, 3));
    site.0[3].kill().unwrap();
    for place in OLD {
        site.0[place].restart(Data::Keep).unwrap();
    }
    assert_ne!(site.field(2, "set="), "-");
    site.shell(&OLD).ok("run job --ttl 2s --wait 1m -- true");
    site.shell(&OLD).fails("doctor").has("this list is outdated");
    assert_eq!(site.field(2, "set="), "-");
}

#[test]
fn a_refusal_names_the_way_out_and_changes_nothing() {
    let mut site = Site::with("", &ServerOptions::default().setting("save", "3600 1"));
    let (shell, record) = (site.shell(&OLD), site.field(0, "members="));
    let refuse = |words: &str| shell.fails(words).has("This command has changed nothing");
    refuse(&site.replace(4, 3)).has("no member of this set").has(&site.address(2));
    refuse(&site.replace(2, 1)).has("another member");
    refuse(&format!("members replace redis://:s3cret@old {}", site.0[3].url()))
        .has("not a URL")
        .lacks("s3cret");
    refuse(&format!("{}/1", site.replace(2, 3))).has("put /0 at the end");
    refuse(&format!("members replace {} redis-cluster://{}", site.address(2), site.address(3)))
        .has("hash slot");

    site.shell(&[4]).ok("members new");
    refuse(&site.replace(2, 4)).has("it is not empty").has("Retire a server");
    site.shell(&[4]).fails(&site.replace(4, 3)).has("only one member").has("move the set");

    site.0[1].ask("SAVE").unwrap();
    site.0[1].ask("ACL SETUSER default -bgsave").unwrap();
    refuse(&site.replace(2, 3)).has(&site.address(1)).has("BGSAVE");
    site.0[1].kill().unwrap();
    refuse(&site.replace(2, 3)).has("needs every other member, and this one does not answer");
    assert_eq!(site.field(0, "members="), record);
}

#[test]
fn a_new_server_that_cannot_vote_is_refused() {
    let mut site = Site::with("", &ServerOptions::default().setting("repl-diskless-sync-delay", "0"));
    let (shell, words) = (site.shell(&OLD), site.replace(2, 3));
    site.0[4].follow(&site.0[3]).unwrap();
    shell.fails(&words).has("replica").has("has changed nothing");
    site.0[3].ask("CONFIG SET requirepass s3cret").unwrap();
    shell.fails(&words).has("NOAUTH").has("has changed nothing");
    site.0[3].kill().unwrap();
    shell.fails(&words).has("the new server does not answer").has("has changed nothing");
    shell.ok("members show").has("3 of 3 members vote");
}

#[test]
fn a_new_server_that_must_wait_is_not_said_to_vote() {
    let site = Site::start("");
    site.0[0].ask(&format!("FCALL lh_join 0 lh@0 distrust {}", site.field(0, "set="))).unwrap();
    let told = site.shell(&OLD).ok(&site.replace(2, 3));
    told.has("does not vote yet (in quarantine")
        .has(&format!("doctor --wait --endpoints {}", site.0[0].url()));
}

#[test]
fn other_namespaces_are_named_until_they_have_the_new_server_too() {
    let mut site = Site::with("", &lasting());
    let shell = site.shell(&OLD);
    shell.ok("members new --namespace lh:shop");
    site.0[2].kill().unwrap();
    shell.ok(&site.replace(2, 3)).has("other sets: namespace lh:shop in database 0").lacks("incomplete");
    shell.ok(&format!("{} --namespace lh:shop", site.replace(2, 3))).lacks("other sets");
}

#[test]
fn a_list_from_before_a_move_is_told_whether_the_removed_server_is_off_or_back_or_retired() {
    let mut site = Site::with("--max-ttl 2", &lasting());
    site.0[2].kill().unwrap();
    let words = format!("members move --max-ttl 2 --gone {} --to {}", site.address(2), site.list(&NEW));
    site.shell(&OLD).ok(&words);
    site.shell(&NEW).ok("doctor --wait");
    site.assert_old_list_is_told();
    site.0[2].restart(Data::Keep).unwrap();
    site.assert_old_list_is_told();
    site.shell(&[2]).ok("members forget");
    site.assert_old_list_is_told();
}
