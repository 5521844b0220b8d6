//! Tests parsing scenario files, error messages, and planning faults from the seed.

use super::fault::Set;
use super::profile::Stretch;
use super::*;

fn refused(text: &str) -> String {
    Scenario::parse("test", "test.toml", text).unwrap_err().to_string()
}

fn parsed(text: &str) -> Scenario {
    Scenario::parse("test", "test.toml", text).unwrap()
}

#[test]
fn every_builtin_scenario_is_valid_and_says_what_it_is_for() {
    for builtin in BUILTIN {
        let scenario = builtin.scenario().unwrap_or_else(|error| panic!("{error}"));
        assert!(!scenario.about.is_empty(), "{}", builtin.name);
        assert_eq!(dropped(&scenario.load, 3, &scenario.faults, 1), 0, "{}", builtin.name);
        assert_eq!(cut_off(&scenario.load, 3, &scenario.faults, 1), [], "{}", builtin.name);
    }
    assert_eq!(find("calm").unwrap().load, Load::default(), "calm spells the defaults out");
}

#[test]
fn every_file_of_the_folder_ships_with_the_program() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    let files = folder.read_dir().unwrap().map(|entry| entry.unwrap().path());
    for file in files.filter(|file| file.extension().is_some_and(|extension| extension == "toml")) {
        let name = file.file_stem().unwrap().to_str().unwrap();
        assert!(BUILTIN.iter().any(|builtin| builtin.name == name), "{name} is missing in BUILTIN");
    }
}

#[test]
fn errors_name_the_line_the_key_and_what_is_expected() {
    for (text, line, parts) in [
        ("[load]\nnodes = 3\nraet = 5\n", 3, ["raet", "rate"]),
        ("[[fault]]\nkind = \"partition\"\nlenght = \"5s\"\n", 3, ["lenght", "length"]),
        ("about = \"x\"\n\n[laod]\n", 3, ["laod", "load"]),
        ("[[fault]]\nkind = \"pause-nodes\"\n", 2, ["pause-nodes", "pause-node"]),
        ("[load]\nrate = \"fast\"\n", 2, ["fast", "rate = 500"]),
        ("[load]\nrate = 0\n", 1, ["\"rate\"", "0.1 to 1000000"]),
        ("[load]\n\nhold = 5\n", 3, ["5", "hold = \"2ms\""]),
        ("[load]\nhold = \"soon\"\n", 2, ["a time such as", "30s"]),
        ("[load]\nskew = \"steep\"\n", 2, ["uniform", "zipf:S"]),
        ("[load]\nprofile = \"ramp\"\n", 2, ["constant", "ramp:RATE"]),
        ("[load]\nnodes = 0\n", 1, ["\"nodes\"", "1 to 1000"]),
        ("[load]\nmin_granted = \"most\"\n", 2, ["a share", "99%"]),
        ("[load\n", 1, ["", ""]),
        ("[[fault]]\nstart = \"1s\"\n", 1, ["missing field", "kind"]),
        ("[[fault]]\nkind = \"flush\"\nendpoints = \"all\"\nshare = 0.5\n", 1, ["flush", "has no \"share\""]),
        ("[[fault]]\nkind = \"partition\"\n", 1, ["partition", "needs a \"length\""]),
        ("[[fault]]\nkind = \"kill-endpoint\"\nlength = \"1s\"\nendpoints = [0]\n", 1, ["needs", "\"data\""]),
        (
            "[[fault]]\nkind = \"kill-endpoint\"\ndata = \"keep\"\nendpoints = [0]\n",
            1,
            ["needs", "\"length\""],
        ),
        (
            "[[fault]]\nkind = \"kill-endpoint\"\nevery = \"1s\"\nendpoints = [0]\n",
            1,
            ["needs", "\"length\""],
        ),
        ("[[fault]]\nkind = \"reset\"\nstart = \"120%\"\n", 3, ["a share", "100%"]),
        ("[[fault]]\nkind = \"clock\"\nendpoints = [0]\n", 1, ["\"rate\"", "\"jump\""]),
        ("[[fault]]\nkind = \"stall\"\nlength = \"1s\"\nevery = \"1s\"\n", 1, ["\"every\"", "longer than"]),
        ("[[fault]]\nkind = \"stall\"\nlength = \"1s\"\ncount = 2\n", 1, ["\"count\"", "\"every\""]),
        ("[[fault]]\nkind = \"stall\"\nlength = \"1s\"\nendpoints = \"3-1\"\n", 4, ["expected", "0-9,12"]),
        (
            "[[fault]]\nkind = \"latency\"\nlength = \"1s\"\ndelay = \"uniform:5ms\"\n",
            4,
            ["expected", "uniform:1ms-9ms"],
        ),
        ("[[fault]]\nkind = \"lose-reply\"\nlength = \"1s\"\nshare = 0\n", 1, ["\"share\"", "over 0"]),
    ] {
        let error = refused(text);
        assert!(error.starts_with(&format!("test.toml:{line}: ")), "{text:?}: {error}");
        assert!(parts.iter().all(|part| error.contains(part)), "{text:?}: {error}");
    }
}

#[test]
fn an_unknown_name_gets_a_list_of_the_known_ones() {
    assert!(find("gc-puase").unwrap_err().to_string().contains("there are calm, server-crash, "));
    assert!(find("no/such.toml").unwrap_err().to_string().contains("no/such.toml"));
}

#[test]
fn repeats_happen_in_time_and_turns_are_taken() {
    let scenario = parsed(
        "[load]\nwarm_up = \"1s\"\nduration = \"10s\"\n\
         [[fault]]\nkind = \"kill-endpoint\"\nendpoints = \"all\"\ndata = \"keep\"\n\
         start = \"1s\"\nevery = \"2s\"\nlength = \"500ms\"\njitter = \"100ms\"\npick = \"turn\"\n",
    );
    let planned = planned(&scenario.load, 3, &scenario.faults, 7);
    let endpoints: Vec<u32> = planned.iter().flat_map(|fault| fault.endpoints.clone()).collect();
    assert_eq!(endpoints, [0, 1, 2, 0, 1]);
    for (fault, nominal_ms) in planned.iter().zip([2_000, 4_000, 6_000, 8_000, 10_000_u64]) {
        let start_ms = fault.start_ns / 1_000_000;
        assert!((nominal_ms..nominal_ms + 100).contains(&start_ms), "{start_ms}");
        assert_eq!(fault.end_ns - fault.start_ns, 500_000_000);
    }
}

#[test]
fn pauses_come_from_the_seed_lie_within_the_measured_part_and_do_not_meet() {
    let scenario = find("gc-pause").unwrap();
    let plan = |seed| planned(&scenario.load, 3, &scenario.faults, seed);
    assert_eq!(plan(7), plan(7));
    assert_ne!(plan(7), plan(8));
    let (start_ns, end_ns) = scenario.load.measured_ns();
    assert!(plan(7).iter().all(|pause| pause.start_ns >= start_ns && pause.end_ns < end_ns));
    for node in 0..10 {
        let own: Vec<_> = plan(7).into_iter().filter(|pause| pause.nodes == [node]).collect();
        assert!(own.len() >= 8, "{}", own.len());
        assert!(own.windows(2).all(|pair| pair[0].end_ns < pair[1].start_ns));
    }
}

#[test]
fn what_happens_once_is_cut_off_with_the_measured_part_and_what_comes_after_is_dropped() {
    let scenario = parsed(
        "[load]\nwarm_up = \"0s\"\nduration = \"10s\"\n\
         [[fault]]\nkind = \"stall\"\nstart = \"8s\"\nlength = \"5s\"\n\
         [[fault]]\nkind = \"stall\"\nstart = \"12s\"\nlength = \"5s\"\n\
         [[fault]]\nkind = \"flush\"\nendpoints = [7]\n",
    );
    let planned = planned(&scenario.load, 3, &scenario.faults, 7);
    assert_eq!(planned.len(), 1);
    assert_eq!((planned[0].start_ns, planned[0].end_ns), (8_000_000_000, 10_000_000_000));
    assert_eq!(dropped(&scenario.load, 3, &scenario.faults, 7), 2);
}

#[test]
fn a_fault_that_starts_at_a_share_keeps_its_place_in_a_run_of_any_length() {
    let Scenario { mut load, faults, .. } = find("server-crash").unwrap();
    load.warm_up = std::time::Duration::ZERO;
    for (length_s, spans_ms) in
        [(2, [(400, 450), (1_400, 2_000)]), (60, [(12_000, 12_050), (42_000, 60_000)])]
    {
        load.duration = std::time::Duration::from_secs(length_s);
        let planned = planned(&load, 3, &faults, 1);
        let found_ms: Vec<_> =
            planned.iter().map(|fault| (fault.start_ns / 1_000_000, fault.end_ns / 1_000_000)).collect();
        assert_eq!((&found_ms[..], cut_off(&load, 3, &faults, 1)), (&spans_ms[..], Vec::new()));
    }
}

#[test]
fn what_a_run_leaves_out_is_named() {
    let scenario = parsed(
        r#"
        load = { warm_up = "1s", duration = "10s", nodes = 8 }
        fault = [
            { kind = "stall", start = "8s", length = "5s" },
            { kind = "partition", start = "12s", length = "5s" },
            { kind = "reset", every = "4s", count = 5 },
            { kind = "half-open", every = "30s", length = "11s" },
            { kind = "pause-node", nodes = "6-11", every = "2s", length = "1s", pick = "spread" },
            { kind = "flush", endpoints = [7] },
        ]
        "#,
    );
    let texts = |found: Vec<(FaultKind, String)>| found.into_iter().map(|(_, text)| text).collect::<Vec<_>>();
    assert_eq!(
        texts(cut_off(&scenario.load, 3, &scenario.faults, 7)),
        [
            "stall from 8s lasted 2s of 5s",
            "partition from 12s never happened",
            "reset from 0s happened 3 of 5 times",
            "half-open from 0s never happened",
        ]
    );
    assert_eq!(
        texts(targets_left_out(8, 3, &scenario.faults)),
        ["nodes 8-11 of pause-node", "endpoint 7 of flush"]
    );
    assert!(scenario.states("duration") && !scenario.states("keys"));
}

#[test]
fn sets_are_read_and_written() {
    let members = |text: &str| text.parse::<Set>().unwrap().members(10);
    assert_eq!(members("all").len(), 10);
    assert_eq!(members("25%"), [0, 1]);
    assert_eq!(members("1%"), [0]);
    assert_eq!(members("2-4,9,12"), [2, 3, 4, 9]);
    for wrong in ["", "some", "4-2", "0%", "101%", "-1", "0-99999999"] {
        assert!(wrong.parse::<Set>().is_err(), "{wrong}");
    }
    let pause = PlannedFault {
        kind: FaultKind::PauseNode,
        nodes: vec![0, 1, 2, 5, 7, 8],
        endpoints: Vec::new(),
        start_ns: 0,
        end_ns: 1,
    };
    assert_eq!(pause.target(), "nodes 0-2,5,7,8");
}

#[test]
fn profiles_cover_the_run_and_end_where_they_are_told() {
    let load = |profile: &str| Load { profile: profile.parse().unwrap(), ..Load::default() };
    let flat = |length_s, rate| Stretch { length_s, from_per_s: rate, to_per_s: rate };
    let ramp = load("ramp:4000").stretches();
    assert_eq!(ramp[1], Stretch { length_s: 30.0, from_per_s: 500.0, to_per_s: 4_000.0 });
    assert_eq!(ramp[2], flat(1.0, 4_000.0));
    assert_eq!(
        load("step:4000,3").stretches(),
        [flat(2.0, 500.0), flat(10.0, 500.0), flat(10.0, 2_250.0), flat(10.0, 4_000.0), flat(1.0, 4_000.0)]
    );
    assert_eq!(
        load("spike:9000,10s,5s").stretches(),
        [flat(2.0, 500.0), flat(10.0, 500.0), flat(5.0, 9_000.0), flat(15.0, 500.0), flat(1.0, 500.0)]
    );
    for text in ["constant", "ramp:4000", "step:4000,3", "spike:9000,10s,5s"] {
        assert_eq!(text.parse::<Profile>().unwrap().to_string(), text);
    }
    for wrong in ["", "ramp", "ramp:0", "step:5,1", "spike:1,2", "constant:3"] {
        assert!(wrong.parse::<Profile>().is_err(), "{wrong}");
    }
}

#[test]
fn a_file_may_begin_with_a_byte_order_mark() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("mine.toml");
    std::fs::write(&file, "\u{feff}[load]\nnodes = 3\n").unwrap();
    assert_eq!(Scenario::read(&file).unwrap().load.nodes, 3);
}

#[test]
fn a_file_in_utf_16_is_read_and_one_in_a_code_page_or_without_an_end_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("mine.toml");
    // As PowerShell writes what a program prints.
    let utf16: Vec<u8> = "\u{feff}[load]\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&file, utf16).unwrap();
    Scenario::read(&file).unwrap();
    let endless = Scenario::read("/dev/zero".as_ref()).unwrap_err().to_string();
    assert!(endless.contains("larger than 1 MiB"), "{endless}");
    std::fs::write(&file, b"about = 'K\xf6ln'\n").unwrap();
    let error = Scenario::read(&file).unwrap_err().to_string();
    assert!(error.ends_with("mine.toml: it is not UTF-8: save it in that encoding"), "{error}");
}

#[test]
fn a_value_of_the_wrong_type_gets_an_example() {
    for (text, expected) in [
        ("[load]\nduration = 1", r#"t:2: duration cannot be 1; write it like this: duration = "30s""#),
        ("[load]\nrate = \"120/s\"", r#"t:2: rate cannot be "120/s"; write it like this: rate = 500"#),
        ("load = { hold = \"1s\", nodes=-3 }", "t:1: nodes cannot be -3; write it like this: nodes = 40"),
        (
            "load.min_granted = 0.9",
            r#"t:1: min_granted cannot be 0.9; write it like this: min_granted = "99%""#,
        ),
        ("[[fault]]\nrate = \"5%\"", r#"t:2: rate cannot be "5%"; write it like this: rate = 1.05"#),
        ("[[fault]]\nnodes = 3", r#"t:2: nodes cannot be 3; write it like this: nodes = "0-9""#),
        ("[[fault]]\nkind = 3", r#"t:2: kind cannot be 3; write it like this: kind = "pause-node""#),
    ] {
        assert_eq!(Scenario::parse("t", "t", text).unwrap_err().to_string(), expected);
    }
}

#[test]
fn a_percentage_is_the_same_share_as_its_number() {
    let with = |skew: &str, share: &str| {
        parsed(&format!(
            "load.skew = \"hot:{skew}\"\nfault = [{{ kind = \"lose-reply\", length = \"1s\", share = {share} }}]"
        ))
    };
    assert_eq!(with("33.3%", "\"10%\""), with("0.333", "0.1"));
}

#[test]
fn a_range_of_times_is_uniform() {
    let ms = std::time::Duration::from_millis;
    let uniform = Hold::Uniform(ms(20), ms(80));
    for text in ["uniform:20ms-80ms", "20ms-80ms", "20ms - 80ms"] {
        assert_eq!(text.parse(), Ok(uniform), "{text}");
    }
    for text in ["80ms-20ms", "20-80ms", "20ms-", "-20ms"] {
        assert!(text.parse::<Hold>().is_err(), "{text}");
    }
}
