//! The command `leasehold-once`.

use released_20041aed::assert_fields;

use crate::scene::Scene;

pub(crate) fn check(scene: &Scene) {
    scene.run_all(&[
        ("leasehold-once create-tables && leasehold-once --version && leasehold-once list", 0),
        ("leasehold-once list parcels --scope '' --all --limit 9 --after 0/", 0),
        ("leasehold-once show parcels none", 1),
        ("leasehold-once show", 2),
        ("leasehold-once settle parcels accepted '\"sent\"'", 0),
        ("leasehold-once settle parcels accepted 1 --replace", 0),
        ("leasehold-once settle parcels accepted 2", 1),
        ("leasehold-once refuse parcels silent --reason 'no answer'", 0),
        ("leasehold-once refuse parcels accepted --reason 'given back' --reversed", 0),
        ("leasehold-once remove payments completed && leasehold-once remove-scope alice", 0),
        ("leasehold-once keep payments --days 30 --database sqlite:sqlite.db", 0),
        ("leasehold-once show invoices invoice --scope bob --json | grep -q '\"remembered\": *true'", 0),
        ("leasehold-once keep invoices --days 30 --remember-days 400", 0),
        ("leasehold-once events --after 0 --limit 9 && leasehold-once events --waiting", 0),
        ("leasehold-once settle --wait --help && leasehold-once refuse --wait --help", 0),
    ]);
    assert_fields(&[scene.json("leasehold-once list --all --json")], "once-list.json");
    assert_fields(&[scene.json("leasehold-once show parcels sent --json")], "once-show.json");
    let events = [scene.json("leasehold-once events --json")];
    assert_fields(&events, "once-events.json");
    let dead = &events[0]["events"][0]["id"];
    let is_dead = format!("leasehold-once events --json | grep -q '\"id\": *{dead},'");
    scene.run(&format!("{is_dead} && leasehold-once revive {dead} && ! {is_dead}"), 0);
    scene.run(&format!("leasehold-once discard {dead} && ! leasehold-once discard {dead}"), 0);
}
