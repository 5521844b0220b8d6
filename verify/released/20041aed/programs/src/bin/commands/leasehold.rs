//! The command `leasehold`.

use released_20041aed::assert_fields;

use crate::scene::Scene;

pub(crate) fn check(scene: &Scene) {
    run(scene);
    fields(scene);
    operators(scene);
}

fn run(scene: &Scene) {
    scene.run_all(&[
        ("leasehold --version && leasehold --help && leasehold completions bash | grep -q leasehold", 0),
        ("leasehold run job -- true", 0),
        ("leasehold run job -c 'exit 3'", 3),
        ("leasehold run job -- sh -c 'kill -9 $$'", 137),
        ("leasehold run job -- /etc/passwd", 126),
        ("leasehold run job -- no-such-command", 127),
        ("leasehold run job --ttl 5x -- true", 125),
        ("leasehold run job -- leasehold run job --nonblock -- true", 122),
        ("leasehold run job -- leasehold run job -n --conflict-exit-code 7 -- true", 7),
        ("leasehold run job -- leasehold run job --wait 50ms -E 7 -- true", 7),
        ("leasehold run job -c 'test $LEASEHOLD_NAME = job -a $LEASEHOLD_TOKEN -gt 1 -a $LEASEHOLD_REMAINING_MS -gt 1'", 0),
        ("leasehold run 'pay:{ana@example.com}/ü' --command 'test \"$LEASEHOLD_NAME\" = \"pay:{ana@example.com}/ü\"'", 0),
        ("leasehold run job --ttl 9s --hold-at-least 10ms --auto-create off -- true", 0),
        ("leasehold run job --holders 2 -- leasehold run job --holders 2 -n -- true", 0),
        ("leasehold run job --output-on-failure -- sh -c 'echo told; exit 3' 2>&1 | grep -q told", 0),
        ("leasehold run job --output-on-failure --textfile job.prom -- echo silent >out && test ! -s out", 0),
        ("grep -q '^leasehold_job_last_exit_status{.*} 0$' job.prom", 0),
        ("for _ in 1 2; do leasehold run nightly --min-interval 1h -- echo >>started; done; test $(wc -l <started) = 1", 0),
        ("leasehold run nightly --min-interval 1h --on-unknown skip -- false || test $? = 121", 0),
        ("leasehold run failing --min-interval 1.5h --on-unknown run -- false", 1),
        ("leasehold run failing --min-interval 1h30m -- true", 122),
        ("leasehold run job --endpoints $LEASEHOLD_ENDPOINTS --namespace lh -- leasehold run job -n -- true", 122),
        ("echo LEASEHOLD_ENDPOINTS=$(cat urls) >file; unset LEASEHOLD_ENDPOINTS; LEASEHOLD_CONFIG=file leasehold run job -- true", 0),
        ("LEASEHOLD_USER=shop LEASEHOLD_PASSWORD=word leasehold run job -n -- true", 125),
        ("leasehold run job --tls-ca missing --tls-cert missing --tls-key missing -- true", 125),
        ("leasehold status --tls-insecure --tls-server-name redis.example.com --help", 0),
        ("leasehold elect job --ttl 9s -- sh -c 'kill -TERM $PPID; sleep 9'", 143),
    ]);
}

fn fields(scene: &Scene) {
    // The end of the lease may come first.
    let held = "leasehold run job -- sh -c 'leasehold revoke job --reason test >&2; leasehold status --json' || test $? = 124";
    let status = [scene.json(held), scene.json("leasehold status nightly --json")];
    assert_fields(&status, "leasehold-status.json");
    let revoked = &status[0]["leases"][0];
    assert_eq!((&revoked["state"], &revoked["revoked"]), (&"held".into(), &"test".into()));
    let doctor = ["leasehold doctor --json", "leasehold doctor --json --namespace none || test $? = 1"];
    assert_fields(&doctor.map(|script| scene.json(script)), "leasehold-doctor.json");
}

fn operators(scene: &Scene) {
    scene.run_all(&[
        ("leasehold run stuck --ttl 1s -- sleep 9 & until leasehold revoke stuck --reason test --wait; do sleep 0.1; done; wait $!", 124),
        ("leasehold revoke stuck --reason test --wait", 1),
        ("leasehold status && leasehold status job && leasehold status --limit 1", 0),
        ("leasehold status other --exit-code", 3),
        ("leasehold run other -- leasehold status other --exit-code", 0),
        ("leasehold doctor && leasehold doctor --wait && leasehold doctor --wait 1 && leasehold doctor --wait 1m30s && leasehold members show", 0),
        ("leasehold doctor --namespace shop", 1),
        ("leasehold members new --namespace shop --max-ttl 1 && leasehold members show --namespace shop", 0),
        ("leasehold members move --namespace shop --max-ttl 1 --to $LEASEHOLD_ENDPOINTS --gone 127.0.0.1:1", 0),
        ("leasehold members forget --namespace shop", 0),
        ("leasehold members new --namespace one --failovers --max-ttl 10 && leasehold members failovers off --namespace one", 0),
        ("leasehold members create --namespace created --max-ttl 10", 0),
        // These servers are no cluster. A wrong option would be status 2.
        ("leasehold members spread --sets 2 --max-ttl 10", 1),
        ("leasehold members new --sets 2 --namespace several", 1),
    ]);
}
