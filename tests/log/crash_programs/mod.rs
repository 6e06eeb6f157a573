//! Any operations on a log, with a crash of the machine at any time, on a disk that loses anything
//! that it may lose (I8). Tests all programs of a few steps, and long ones by seed, with a crash
//! before each operation. Acknowledged entries are there, in order. Nothing is there that was not
//! appended, and nothing disappears that a process has read after opening. Damage is reported,
//! never returned as data (I9).

mod world;

use crate::support::cases::{case_count, local_or_ci, selected};
use crate::support::files;
use crate::support::files::{builder, files_of, read_all};
use deedbook::ids::Position;
use deedbook::log::file::{Durability, SEGMENT_BYTES_MIN, inspect};
use deedbook::log::{EventLog, Payload};
use deedbook::storage::{MemoryStorage, Storage, Unsynced};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::time::Duration;
use world::{LogConfig, Oracle, STEPS, Step, StepOutcome};

/// What a crash keeps of the unsynced changes.
fn crash_filter(choice: u64) -> Box<dyn FnMut(Unsynced<'_>) -> bool> {
    match choice {
        0 => Box::new(|_| false),
        1 => Box::new(|_| true),
        2 => Box::new(|change| matches!(change, Unsynced::Name { .. })),
        3 => Box::new(|change| !matches!(change, Unsynced::Name { .. })),
        seed => {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            Box::new(move |_| random.next_u32() % 2 == 0)
        }
    }
}

/// Runs the program until it ends or is stopped.
fn run(config: LogConfig, storage: &MemoryStorage, program: &[Step], case: &str) -> Oracle {
    let mut oracle = Oracle::default();
    let Some(mut process) = config.open(storage, &mut oracle, 0, case) else {
        return oracle;
    };
    for &step in program {
        if process.step(step, &mut oracle) == StepOutcome::Continue {
            continue;
        }
        drop(process);
        match config.open(storage, &mut oracle, 0, case) {
            Some(next) => process = next,
            None => return oracle,
        }
    }
    oracle
}

/// Runs all programs of this length, and halts the process before each of their operations.
/// `then` gets the storage and the oracle, once for each choice of what a crash keeps.
fn for_each_halt(
    config: LogConfig,
    length: usize,
    choices: std::ops::Range<u64>,
    mut then: impl FnMut(&MemoryStorage, &Oracle, u64, &str),
) {
    let mut program = vec![0; length];
    loop {
        let steps: Vec<_> = program.iter().map(|&index| STEPS[index]).collect();
        let storage = config.storage();
        let complete = run(config, &storage, &steps, &format!("{steps:?}"));
        assert!(
            complete.indeterminate.is_empty(),
            "{steps:?}: nothing fails without a fault"
        );
        for operation in selected(1..=storage.operation_count() + 1) {
            for choice in choices.clone() {
                let case = format!("{config:?} {steps:?}, operation {operation}, choice {choice}");
                let storage = config.storage();
                storage.halt_at(operation);
                let oracle = run(config, &storage, &steps, &case);
                then(&storage, &oracle, choice, &case);
            }
        }
        let Some(place) = program.iter().rposition(|&index| index + 1 < STEPS.len()) else {
            return;
        };
        program[place] += 1;
        program[place + 1..].fill(0);
    }
}

/// Checks that after a crash before any operation, the log opens with what the oracle expects.
fn assert_all_programs_recover(config: LogConfig, length: usize, choices: std::ops::Range<u64>) {
    for_each_halt(config, length, choices, |storage, oracle, choice, case| {
        let storage = &storage.crash(crash_filter(choice));
        let lost = config.max_lost_on_crash(oracle);
        let next = config.open(storage, &mut oracle.clone(), lost, case);
        assert!(next.is_some(), "{case}: it opens");
    });
}

const ALWAYS: LogConfig = LogConfig {
    durability: Durability::Always,
    sector_bytes: 512,
    first_segment_bytes: files::SEGMENT_BYTES,
};

#[test]
fn short_programs_survive_a_crash_at_every_operation() {
    assert_all_programs_recover(ALWAYS, 2, 0..6);
}

#[test]
fn short_programs_survive_writes_torn_at_any_byte() {
    let config = LogConfig {
        sector_bytes: 1,
        ..ALWAYS
    };
    assert_all_programs_recover(config, 1, 4..7);
}

#[test]
fn short_programs_leave_a_prefix_without_syncs() {
    let config = LogConfig {
        durability: Durability::Never,
        ..ALWAYS
    };
    assert_all_programs_recover(config, 2, 0..6);
}

#[test]
fn short_programs_leave_a_prefix_if_unsynced_writes_are_torn_at_any_byte() {
    for durability in [
        Durability::Interval(Duration::from_secs(1)),
        Durability::Never,
    ] {
        let config = LogConfig {
            durability,
            sector_bytes: 1,
            first_segment_bytes: SEGMENT_BYTES_MIN,
        };
        assert_all_programs_recover(config, 2, 4..6);
    }
}

#[test]
fn short_programs_survive_a_crash_while_segments_grow() {
    let config = LogConfig {
        first_segment_bytes: SEGMENT_BYTES_MIN,
        ..ALWAYS
    };
    assert_all_programs_recover(config, 2, 3..5);
}

/// The next process sees what a killed process had not synced. It must make that durable before
/// adding to it, because the machine may crash later.
#[test]
fn short_programs_survive_a_kill_and_a_later_crash() {
    for_each_halt(ALWAYS, 2, 0..3, |storage, oracle, choice, case| {
        let storage = storage.restart();
        let mut oracle = oracle.clone();
        assert!(
            ALWAYS.open(&storage, &mut oracle, 0, case).is_some(),
            "{case}"
        );
        let storage = storage.crash(crash_filter(choice));
        assert!(
            ALWAYS.open(&storage, &mut oracle, 0, case).is_some(),
            "{case}"
        );
    });
}

/// An opening repairs what a crash left, and crashes itself before each of its operations.
#[test]
fn recovery_survives_a_crash_at_every_operation() {
    let mut stopped = 0;
    for_each_halt(ALWAYS, 2, 4..5, |storage, oracle, choice, case| {
        let storage = &storage.crash(crash_filter(choice));
        let files = files_of(storage);
        let mut oracle = oracle.clone();
        oracle.verify_and_update(&read_without_opening(storage), 0, case);
        for operation in 1.. {
            let mut is_open = false;
            for choice in [0, 5] {
                let case = format!("{case}; then operation {operation}, choice {choice}");
                let storage = ALWAYS.storage();
                files::put_files(&storage, &files);
                storage.halt_at(storage.operation_count() + operation);
                let mut oracle = oracle.clone();
                is_open |= ALWAYS.open(&storage, &mut oracle, 0, &case).is_some();
                stopped += u32::from(!is_open);
                let storage = storage.crash(crash_filter(choice));
                let next = ALWAYS.open(&storage, &mut oracle, 0, &case);
                assert!(next.is_some(), "{case}: it opens");
            }
            if is_open {
                break;
            }
        }
    });
    assert!(stopped > case_count(3_000), "{stopped}");
}

/// What a process that only reads can see.
fn read_without_opening(storage: &MemoryStorage) -> Vec<(Position, Payload)> {
    let Ok(stat) = inspect::stat(storage) else {
        return Vec::new();
    };
    let log = builder(storage).open_read_only().unwrap();
    read_all(&log, stat.first()).unwrap()
}

/// Runs a seeded program with many crashes, and with failed operations, failed syncs, dropped pages
/// and full disks in between.
fn run_long_program(seed: u64) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut random_below = |out_of: u32| random.next_u32() % out_of;
    let config = LogConfig {
        durability: if random_below(3) == 0 {
            Durability::Never
        } else {
            Durability::Always
        },
        sector_bytes: [1, 64, 512, 4096][random_below(4) as usize],
        ..ALWAYS
    };
    let again = "DEEDBOOK_SEED={seed} cargo test --test log long";
    let case = format!(
        "seed {seed}, {config:?}; {}",
        again.replace("{seed}", &seed.to_string())
    );
    let mut storage = config.storage();
    let mut oracle = Oracle::default();
    let mut process = None;
    let mut lost = 0;
    for _ in 0..60 {
        let Some(open) = &mut process else {
            process = config.open(&storage, &mut oracle, lost, &case);
            lost = 0;
            continue;
        };
        let next = storage.operation_count();
        let fault = random_below(24);
        let number = u64::from(random_below(1 << 20));
        inject_fault(&storage, config, fault, number);
        let step = STEPS[random_below(5) as usize];
        let outcome = open.step(step, &mut oracle);
        if std::env::var_os("DEEDBOOK_SEED").is_some() {
            let certain = oracle.certain.len();
            eprintln!(
                "fault {fault}, {step:?} from operation {next}: {outcome:?}, {certain} certain"
            );
        }
        // The machine crashes: now, or because the process was stopped.
        if random_below(10) == 0 || storage.list().is_err() {
            drop(process.take());
            lost = config.max_lost_on_crash(&oracle);
            storage.set_capacity(None);
            let choice = u64::from(random_below(4))
                + u64::from(random_below(2)) * u64::from(random_below(1 << 30));
            storage = storage.crash(crash_filter(choice));
        } else if outcome == StepOutcome::MustReopen {
            process = None;
        }
    }
    drop(process);
    // At the end a bit flips in the durable data.
    lost = config.max_lost_on_crash(&oracle);
    storage.set_capacity(None);
    let storage = storage.crash(crash_filter(0));
    let Some(process) = config.open(&storage, &mut oracle, lost, &case) else {
        panic!("{case}: it does not open");
    };
    drop(process);
    for _ in 0..20 {
        let files = files_of(&storage);
        let (name, bytes) = &files[random_below(files.len() as u32) as usize];
        // An empty file counts as one bit, whose flip changes nothing.
        let bit = random_below((bytes.len() as u32 * 8).max(1)) as usize;
        flip_and_read(&files, name, bit, &oracle, &case);
    }
}

/// Sets up a fault, or removes the present ones.
fn inject_fault(storage: &MemoryStorage, config: LogConfig, fault: u32, number: u64) {
    let next = storage.operation_count() + 1;
    match fault {
        0 => storage.halt_at(next + number % 12),
        1 => storage.fail_at(next + number % 6),
        2 if config.durability == Durability::Always => {
            storage.drop_pages_of_failed_syncs(number.is_multiple_of(2));
            storage.fail_next_sync();
        }
        3 => storage.set_capacity(Some(number % 6000)),
        4 => storage.set_capacity(None),
        _ => {}
    }
}

/// Flips one bit of a file, and checks that a reader gets what was written, a part of it, or an
/// error.
fn flip_and_read(files: &[(String, Vec<u8>)], name: &str, bit: usize, oracle: &Oracle, case: &str) {
    let storage = files::storage_of(files);
    if !storage.flip(name, bit) {
        return;
    }
    let Ok(log) = builder(&storage).open_read_only() else {
        return;
    };
    let first = inspect::stat(&storage).map(|stat| stat.first());
    let Ok(found) = first.map(|first| read_all(&log, first)) else {
        return;
    };
    for (position, payload) in found.unwrap_or_default() {
        let index = usize::try_from(position.get() - 1).unwrap();
        let written = oracle.certain.get(index);
        assert_eq!(written, Some(&payload), "{case}: {name} bit {bit}");
    }
    if let Ok(Some(mut snapshot)) = log.snapshot()
        && let Ok(Some(block)) = snapshot.next_block()
    {
        let expected = format!("everything below {}", snapshot.horizon());
        assert_eq!(block, expected.as_bytes(), "{case}: {name} bit {bit}");
    }
}

/// `DEEDBOOK_SEED` runs a single seed; `DEEDBOOK_SEEDS` says how many to run.
#[test]
fn long_programs_survive_random_faults() {
    let number = |name| {
        std::env::var(name)
            .ok()
            .and_then(|text| text.parse::<u64>().ok())
    };
    if let Some(seed) = number("DEEDBOOK_SEED") {
        return run_long_program(seed);
    }
    let usual = local_or_ci(10, case_count(300));
    (0..number("DEEDBOOK_SEEDS").unwrap_or(usual.into())).for_each(run_long_program);
}

/// The disk becomes full after each byte in turn. Then space is freed.
#[test]
fn full_disk_at_any_byte_loses_nothing() {
    let program = [
        Step::Append,
        Step::Group,
        Step::Compact,
        Step::Wide,
        Step::Compact,
    ];
    let storage = ALWAYS.storage();
    run(ALWAYS, &storage, &program, "unlimited");
    let total_bytes: usize = files_of(&storage)
        .iter()
        .map(|(_, bytes)| bytes.len())
        .sum();
    for capacity in selected(0..total_bytes as u64 + 1024) {
        let case = format!("{capacity} bytes");
        let storage = ALWAYS.storage();
        storage.set_capacity(Some(capacity));
        let mut oracle = Oracle::default();
        let process = ALWAYS.open(&storage, &mut oracle, 0, &case);
        let mut refused = 0;
        if let Some(mut process) = process {
            for step in program {
                let before = oracle.certain.len();
                assert_eq!(
                    process.step(step, &mut oracle),
                    StepOutcome::Continue,
                    "{case}: {step:?}"
                );
                refused += usize::from(step != Step::Compact && oracle.certain.len() == before);
            }
            storage.set_capacity(None);
            // The process continues without a restart.
            let before = oracle.certain.len();
            assert_eq!(
                process.step(Step::Group, &mut oracle),
                StepOutcome::Continue,
                "{case}"
            );
            assert_eq!(
                oracle.certain.len(),
                before + 3,
                "{case}: {refused} were refused"
            );
        }
        storage.set_capacity(None);
        let storage = storage.crash(crash_filter(0));
        let next = ALWAYS.open(&storage, &mut oracle, 0, &case);
        assert!(next.is_some(), "{case}");
    }
}
