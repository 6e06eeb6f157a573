//! Fuzzes the reader of tables of time, shard and load.

/// Returns the load of each shard in each minute.
type Reader = fn(&[u8]) -> Result<Vec<Vec<f32>>, String>;

pub fn check(data: &[u8], read: Reader) {
    check_as_file(data, read);
    check_as_loads(data, read);
}

/// The same loads, some of them missing, give the same table in both layouts.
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

/// A table that is accepted can be scaled and simulated.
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
