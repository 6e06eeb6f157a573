//! Property: a random load is read back from every layout, in every notation.

use crate::cases::selected_locally;
use deedbook_cli::readers::load_table;
use flate2::{Compression, write::GzEncoder};
use jiff::Timestamp;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::io::Write;

/// 2026-02-03 23:57 UTC. The tables cross midnight, and day and month could be swapped.
const START: i64 = 1_770_163_020;

/// Rows above the data, and a row of data, with cells separated by `~`. A template with `{names}`
/// and `{loads}` has a column for each shard.
const LAYOUTS: &[(&str, &str)] = &[
    ("time~shard~load", "{time}~{name}~{load}"),
    ("qps~customer~at", "{load}~{name}~{time}"),
    ("query~group~time~value", "sum:hits~{name}~{time}~{load}"),
    ("~at~customer~qps", "{row}~{time}~{name}~{load}"),
    (
        "From~2026-02-03~2026-02-04\n\nat~queue~qps",
        "{time}~{name}~{load}",
    ),
    ("Time~{names}", "{time}~{loads}"),
    ("~{names}", "{time}~{loads}"),
    ("~at~{names}", "{row}~{time}~{loads}"),
    (
        "Id~{ids}\nMessages~~\nFull label~{ids}\nLabel~{names}",
        "{time}~{loads}",
    ),
    ("~{ids}\nshard~{names}\ntime~~", "{time}~{loads}"),
];

const TIMES: &[&str] = &[
    "%s",
    "%s000",
    "%Y-%m-%dT%H:%M:%S.000Z",
    "%Y-%m-%d %H:%M:%S+00",
    "%Y/%m/%d %H:%M:%S",
    "%-m/%-d/%Y %-I:%M %p",
    "%d/%m/%Y %H:%M",
    "%d.%m.%Y %H:%M",
    "%b %d, %Y %H:%M",
];

const NUMBERS: &[fn(u32) -> String] = &[
    |load| load.to_string(),
    |load| format!("{load}.0"),
    |load| format!("{load},00"),
    |load| format!("{load:E}"),
    |load| format!("{load}00%"),
    |load| grouped(load, ","),
    |load| grouped(load, ".") + ",0",
    |load| grouped(load, "\u{202f}"),
    |load| scaled(load, " K", ""),
    |load| scaled(load, "K req/s", " req/s"),
    |load| scaled(load, " kB/s", " B/s").replace('.', ","),
    |load| format!("{:.10} KiB", f64::from(load) / 1024.0),
    |load| format!("0.{load:06} Mil"),
];

/// Sets of names for the shards. Each list is sorted, as the shards of a table are.
const NAMES: &[[&str; 4]] = &[
    ["orders-1", "orders-2", "orders-3", "orders-4"],
    ["0", "1", "2", "3"],
    ["load", "messages", "tenant-events", "time-service"],
    ["#general", "eu, west; 1", "{topic=\"a|b\"}", "Ärger"],
];

fn grouped(load: u32, separator: &str) -> String {
    match load {
        ..1000 => load.to_string(),
        _ => format!("{}{separator}{:03}", load / 1000, load % 1000),
    }
}

fn scaled(load: u32, thousands: &str, ones: &str) -> String {
    match load {
        ..1000 => format!("{load}{ones}"),
        _ => format!("{:.2}{thousands}", f64::from(load) / 1000.0),
    }
}

fn pick<T: Copy>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[rng.next_u32() as usize % choices.len()]
}

/// Generates the load of each shard, with a row for each minute. Loads have three significant
/// digits, so that `1.42 K` is exact.
fn random_load(rng: &mut ChaCha8Rng) -> Vec<Vec<u32>> {
    let shards = pick(rng, &[2, 3, 4]);
    let mut load = vec![vec![0; shards]; pick(rng, &[5, 8, 10])];
    for value in load.iter_mut().flatten() {
        *value = rng.next_u32() % 300 * 10;
    }
    load
}

fn lines(
    rng: &mut ChaCha8Rng,
    load: &[Vec<u32>],
    layout: (&str, &str),
    time_format: &str,
    number: fn(u32) -> String,
) -> Vec<String> {
    let (header, template) = layout;
    let names = &pick(rng, NAMES)[..load[0].len()];
    let mut rows = Vec::new();
    for (minute, loads) in (0..).zip(load) {
        let time = Timestamp::from_second(START + minute * 60).unwrap();
        let row = template.replace("{time}", &time.strftime(time_format).to_string());
        let loads = Vec::from_iter(loads.iter().copied().map(number));
        if row.contains("{loads}") {
            rows.push(row.replace("{loads}", &loads.join("~")));
        } else {
            for (name, load) in names.iter().zip(&loads) {
                rows.push(row.replace("{name}", name).replace("{load}", load));
            }
        }
    }
    if pick(rng, &[false, true]) {
        rows.sort_by_cached_key(|_| rng.next_u32());
    }
    // The IDs sort in reverse, so taking them for the names would change the table.
    let ids = ["m4", "m3", "m2", "m1"][..names.len()].join("~");
    let header = header
        .replace("{ids}", &ids)
        .replace("{names}", &names.join("~"));
    let rows = rows
        .iter()
        .enumerate()
        .map(|(index, row)| row.replace("{row}", &index.to_string()));
    header.lines().map(String::from).chain(rows).collect()
}

fn csv(rng: &mut ChaCha8Rng, lines: &[String]) -> String {
    let mut writer = csv::WriterBuilder::new()
        .flexible(true)
        .delimiter(pick(rng, b",;\t|"))
        .quote_style(pick(
            rng,
            &[csv::QuoteStyle::Always, csv::QuoteStyle::Necessary],
        ))
        .from_writer(Vec::new());
    for line in lines {
        writer.write_record(line.split('~')).unwrap();
    }
    let text = String::from_utf8(writer.into_inner().unwrap()).unwrap();
    text.replace('\n', pick(rng, &["\n", "\r\n", "\r"]))
}

fn encoded(rng: &mut ChaCha8Rng, text: &str) -> Vec<u8> {
    let text = format!("{}{text}", pick(rng, &["", "\u{feff}"]));
    let bytes = match rng.next_u32() % 4 {
        0 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        1 => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        _ => text.into_bytes(),
    };
    if pick(rng, &[false, true, true]) {
        return bytes;
    }
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&bytes).unwrap();
    packed.finish().unwrap()
}

#[test]
fn every_layout_and_notation_gives_the_same_table() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut failures = Vec::new();
    for time_format in selected_locally(TIMES) {
        let load = random_load(&mut rng);
        let expected = load
            .iter()
            .map(|row| Vec::from_iter(row.iter().map(|load| *load as f32)));
        let expected = Ok(Vec::from_iter(expected));
        for layout in LAYOUTS {
            for number in NUMBERS {
                let lines = lines(&mut rng, &load, *layout, time_format, *number);
                let text = csv(&mut rng, &lines);
                let read = load_table(&encoded(&mut rng, &text));
                if read != expected {
                    failures.push(format!("{read:?} from {text:?}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
