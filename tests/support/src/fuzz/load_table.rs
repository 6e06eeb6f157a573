//! Fuzzes the reader of tables of time, shard and load.

/// Returns the load of each shard in each minute.
type Reader = fn(&[u8]) -> Result<Vec<Vec<f32>>, String>;

pub fn check(data: &[u8], read: Reader) {
    check_as_file(data, read);
    check_as_loads(data, read);
}

/// Turns `data` into loads, some of them missing, and checks that the long and the wide layout give
/// the same table.
fn check_as_loads(data: &[u8], read: Reader) {
    let mut long = "time,shard,value\n".to_owned();
    let mut wide = "time,a,b,c\n".to_owned();
    for (minute, loads) in data.chunks_exact(3).take(50).enumerate() {
        let time = minute * 60;
        wide += &time.to_string();
        for (shard, load) in ["a", "b", "c"].iter().zip(loads) {
            let cell = match load {
                ..200 => format!("{load}.5"),
                _ => String::new(),
            };
            long += &format!("{time},{shard},{cell}\n");
            wide += &format!(",{cell}");
        }
        wide.push('\n');
    }
    assert_eq!(
        read(long.as_bytes()).ok(),
        read(wide.as_bytes()).ok(),
        "{wide}"
    );
}

/// Reads `data` as a file, and checks that an accepted table has what scaling and simulation need:
/// complete rows of valid loads, not all zero.
fn check_as_file(data: &[u8], read: Reader) {
    let Ok(rounds) = read(data) else {
        return;
    };
    let shards = rounds.first().map_or(0, Vec::len);
    assert!(rounds.iter().all(|round| round.len() == shards));
    let loads = || rounds.iter().flatten();
    assert!(loads().all(|load| load.is_finite() && *load >= 0.0));
    assert!(loads().any(|load| *load > 0.0));
}
