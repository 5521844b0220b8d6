//! Reads `.hlog` and `.hgrm` files as other tools write them.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::write::ZlibEncoder;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Serializer, V2Serializer};
use proptest::prelude::*;

use crate::hdr::read::{ReadError, Series, TimeUnit, parse};

/// A histogram of these values in the format V2, without compression.
fn plain(values: &[u64]) -> Vec<u8> {
    let mut histogram = Histogram::<u64>::new(3).unwrap();
    values.iter().for_each(|value| histogram.record(*value).unwrap());
    serialized(&histogram)
}

fn serialized(histogram: &Histogram<u64>) -> Vec<u8> {
    let mut bytes = Vec::new();
    V2Serializer::new().serialize(histogram, &mut bytes).unwrap();
    bytes
}

/// A line of a log, with this histogram compressed.
fn line(plain: &[u8]) -> String {
    line_with(0x1c84_9314, plain)
}

fn line_with(cookie: u32, plain: &[u8]) -> String {
    let mut encoder = ZlibEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(plain).unwrap();
    let compressed = encoder.finish().unwrap();
    let length = u32::try_from(compressed.len()).unwrap().to_be_bytes();
    format!("0.1,1.0,9.9,{}\n", STANDARD.encode([&cookie.to_be_bytes()[..], &length, &compressed].concat()))
}

fn series(text: &str) -> Vec<(String, Vec<(f64, u64)>)> {
    parse(text).unwrap().series.into_iter().map(|Series { tag, steps }| (tag, steps)).collect()
}

fn refusal(text: &str) -> String {
    parse(text).unwrap_err().to_string()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_log_has_the_values_that_the_crate_wrote(
        digits in 0_u8..=4,
        lowest in 1_u64..5_000,
        samples in prop::collection::vec((0_u32..50, any::<u64>(), 0_u32..58), 1..40),
    ) {
        let mut histogram = Histogram::<u64>::new_with_bounds(lowest, 1 << 50, digits).unwrap();
        for (bits, value, count_bits) in samples {
            histogram.record_n(value % (1 << bits), 1 << count_bits).unwrap();
        }
        let mut so_far = 0;
        let expected = histogram.iter_recorded().map(|step| {
            so_far += step.count_at_value();
            (step.value_iterated_to() as f64, so_far)
        });
        prop_assert_eq!(series(&line(&serialized(&histogram))), [(String::new(), expected.collect())]);
    }
}

#[test]
fn intervals_add_up_and_tags_stay_apart() {
    let (early, late) = (line(&plain(&[5, 7])), line(&plain(&[7, 9])));
    let log = format!("#[a comment]\r\n\"StartTimestamp\",\r\n{early}\nTag=write,{late}{}", late.trim_end());
    let expected = [("", vec![(5.0, 1), (7.0, 3), (9.0, 4)]), ("write", vec![(7.0, 1), (9.0, 2)])];
    assert_eq!(series(&log), expected.map(|(tag, steps)| (tag.to_owned(), steps)));
    assert_eq!(parse(&log).unwrap().stated.unit, None);
    let units = "#UNITS: Interval_Max = milliseconds, values in the histogram = nanoseconds";
    assert_eq!(parse(&format!("{units}\n{log}")).unwrap().stated.unit, Some(TimeUnit::Nanoseconds));
    assert_eq!(series(&format!("Tag=a\u{1b}[2J,{early}"))[0].0, "a\u{fffd}[2J");
}

#[test]
fn the_logs_of_the_go_library_are_read() {
    // It writes a normalizing offset of 1, which does not move any count.
    let mut bytes = plain(&[5, 7]);
    bytes[11] = 1;
    assert_eq!(series(&line(&bytes))[0].1, [(5.0, 1), (7.0, 2)]);
}

/// A line in the format V1, with one sample in each of these buckets, and counts of this size.
fn v1_line(count_bytes: u8, buckets: &[usize]) -> String {
    let (size, size_bits) = (usize::from(count_bytes), u32::from(count_bytes) << 4);
    let mut counts = vec![0; (buckets.last().unwrap() + 1) * size];
    buckets.iter().for_each(|bucket| counts[(bucket + 1) * size - 1] = 1);
    let cookie_and_length =
        [0x1c84_9301 | size_bits, u32::try_from(counts.len()).unwrap()].map(u32::to_be_bytes);
    line_with(
        0x1c84_9302 | size_bits,
        &[cookie_and_length.as_flattened(), &plain(&[])[8..40], &counts].concat(),
    )
}

#[test]
fn logs_in_the_format_v1_are_read_although_they_expand_more() {
    for count_bytes in [2, 4, 8] {
        // From 2,048 on, a bucket has two values.
        assert_eq!(series(&v1_line(count_bytes, &[5, 2_050]))[0].1, [(5.0, 1), (2_053.0, 2)]);
    }
    let sparse = v1_line(8, &[5, 1_500]);
    assert!((37..256).contains(&(8 * 1_500 / sparse.len())));
    assert_eq!(series(&sparse.repeat(1_000))[0].1, [(5.0, 1_000), (1_500.0, 2_000)]);
    assert!(refusal(&v1_line(8, &[45_000]).repeat(100)).contains("256 times in the format V1"));
    assert!(refusal(&v1_line(3, &[5])).contains("line 1: its counts cannot be decoded"));
}

#[test]
fn other_formats_are_refused_by_name() {
    for (cookie, name) in [(0x1c84_9389_u32, "V0"), (0x0c72_124f, "DoubleHistogram")] {
        let log = format!("\"StartTimestamp\"\n0.1,1.0,9.9,{}", STANDARD.encode(cookie.to_be_bytes()));
        assert_eq!(parse(&log), Err(ReadError::Format(name)));
    }
    assert_eq!(parse("time,latency\n1,2\n"), Err(ReadError::NoHistogram));
    assert_eq!(parse(""), Err(ReadError::NoHistogram));
}

#[test]
fn a_log_that_is_cut_off_is_refused_with_its_line() {
    let whole = line(&plain(&[5, 7]));
    for length in [10, 20, whole.len() - 9] {
        let text = refusal(&format!("{whole}{}", &whole[..length]));
        assert!(text.starts_with("is damaged: line 2: "), "{text}");
    }
}

#[test]
fn what_is_too_large_is_refused_before_it_takes_memory() {
    let with_length = |stated: u32, present: usize| {
        let mut bytes = plain(&[]);
        bytes.resize(40 + present, 0);
        bytes[4..8].copy_from_slice(&stated.to_be_bytes());
        line(&bytes)
    };
    assert!(refusal(&with_length(u32::MAX, 10)).contains("line 1: a histogram may take 4 MiB"));
    assert!(refusal(&with_length(10, 5 << 20)).contains("line 1: a histogram may take 4 MiB"));
    assert!(
        refusal(&with_length(1 << 20, 1 << 20).repeat(1_000))
            .contains("line 5: the histograms may be 32 times")
    );
    let one = line(&plain(&[5]));
    let tags: String = (0..200).map(|tag| format!("Tag={tag},{one}")).collect();
    assert!(refusal(&tags).contains("line 101: a file may have 100 tags"));
}

#[test]
fn tables_are_read_in_the_forms_that_tools_print() {
    let expected = [(String::new(), vec![(0.5, 1), (2.25, 4)])];
    for text in [
        "  Value  Percentile TotalCount 1/(1-Percentile)\n\n 0.500 0.000000 1 1.00\n 2.250 1.000000 4\n#[Mean = 1]",
        "Running 30s test\n Latency  1.2ms\n\tValue\tPercentile\tTotalCount\n0.5\t0\t1\n2.25\t1\t4\tinf\n---\n  4 requests",
        "\"Value\",\"Percentile\",\"TotalCount\",\"1/(1-Percentile)\"\r\n0.500,0.0,1,1.00\r\n2.250,1.0,4,Infinity\r\n",
        "Value Percentile TotalCount\n 0,500 0,000000 1 1,00\n 2,250 1,000000 4",
        "Value QuantileValue QuantileIteration TotalCount 1/(1-Quantile)\n0.5 0.25 0.0 1 1.00\n2.25 1.0 1.0 4 inf",
        "\"Value\",\"Percentile\",\"TotalCount\"\n\"0.5\",\"0\",\"1\"\n\"2.25\",\"1\",\"4\"",
        "Value,Percentile,TotalCount\n\"0,5\",0,1\n\"2,25\",\"1,0\",4",
        "Value;Percentile;TotalCount\n;;\n0,5;0;1\n2,25;1,0;4\n;;",
        "Value;Percentile;TotalCount\n0.5;0.0;1\n2.25;1.0;4",
        "Value,Percentile,TotalCount\nms,share,samples\n0.5,0,1\n2.25,1,4",
        "value,percentile,totalcount\n0.5,25,1\n2.25,100,4",
        "TOTAL COUNT,VALUE,PERCENTILE\n1,0.5,0\n4,2.25,1",
        " Percentile , Value ,TotalCount\n0 ,0.5,1\n 1, 2.25 , 4 ",
        ",1/(1-Percentile),Value,Percentile,TotalCount\n0,1.00,0.5,0,1\n1,inf,2.25,1,4",
        "Percentile\tValue (ms)\tTotal Count\n0\t0,5\t1\n1,0\t2,25\t4",
        "Value,Percentile,TotalCount\r0.5,0,1\r2.25,1,4\r",
    ] {
        assert_eq!(series(text), expected, "{text}");
    }
    let table = "Value Percentile TotalCount\n1.0 1.0 4\n";
    let tags: Vec<String> =
        series(&format!("{table}\n#[Max]\n{table}")).into_iter().map(|(tag, _)| tag).collect();
    assert_eq!(tags, ["table 1", "table 2"]);
}

#[test]
fn the_head_of_a_table_may_state_its_unit() {
    let table = |value: &str| format!("{value}  Percentile  TotalCount  1/(1-Percentile)\n1.0 1.0 4 inf\n");
    let unit = |value: &str| parse(&table(value)).unwrap().head_unit.map(TimeUnit::name);
    let units = ["Value(ms)", "value [us]", "Value (µs)", "value_ns", "Value", "Values"].map(unit);
    assert_eq!(units, [Some("ms"), Some("us"), Some("us"), Some("ns"), None, None]);
    assert!(refusal(&(table("Value(ms)") + &table("Value(us)"))).contains("line 3: its unit is not"));
}

#[test]
fn a_table_that_is_cut_off_or_out_of_order_is_refused() {
    for (rows, complaint) in [
        ("1.0 0.0 1\n2.0 0.9 9\n", "line 3: the table ends before 100 %"),
        ("1.0 0.0 1\n2.0 90 9\n", "line 3: the table ends before 100 %"),
        ("2.0 0.0 1\n1.0 1.0 9\n", "line 3: its value or count is smaller"),
        ("1.0 0.0 1\n2.0 1.0\n", "line 3: expected a value"),
        ("1,000.5 1.0 1\n", "line 2: expected a value"),
        ("\n<0.5 0.0 1\n2.0 1.0 9\n", "line 3: expected a value"),
        ("", "line 2: expected a value"),
    ] {
        let text = refusal(&format!("Value Percentile TotalCount\n{rows}"));
        assert!(text.contains(complaint), "{text}");
    }
}

#[test]
fn the_percentiles_that_wrk2_states_stand_between_the_rows_of_its_table() {
    let table = "Value Percentile TotalCount\n1.003 0.5 500\n9.9 0.985 985\n12.35 0.995 995\n1500.0 1.0 1000";
    let steps = |stated: &str| series(&format!("{stated}\n\n{table}")).remove(0).1;
    let rows = steps("");
    assert_eq!(
        steps(" 50.000%    1.00ms\n 99.000%   11.72ms\n 99.900%    1.25s \n100.000%    1.50s"),
        [rows[0], rows[1], (11.72, 990), rows[2], (1_250.0, 999), rows[3]]
    );
    assert_eq!(steps(" 99.000%  900.00us"), rows, "it contradicts the table");
}

#[test]
fn the_heading_of_wrk2_means_milliseconds() {
    let unit = |heading: &str| {
        parse(&format!("{heading}\nValue Percentile TotalCount\n9.0 1.0 7")).unwrap().head_unit
    };
    for kind in
        ["Recorded Latency", "Uncorrected Latency (measured without taking delayed starts into account)"]
    {
        let heading = format!("  Latency Distribution (HdrHistogram - {kind})");
        assert_eq!(unit(&heading), Some(TimeUnit::Milliseconds));
    }
    assert_eq!(unit("  Latency Distribution"), None);
}
