//! Compares deedbook with other libraries and with the limits of the machine: `compare [SECTION...]
//! [--quick] [--json] [--only TEXT] [--rounds N] [--dir PATH] [--keep PATH] [--list]`.

use deedbook_bench::compare::{self, Section, Setting};
use std::process::ExitCode;

const USAGE: &str = "\
compare [SECTION...] [--quick] [--json] [--only TEXT] [--rounds N] [--dir PATH] [--keep PATH] [--list]

Measures the sections named, or all of them. Other libraries are included if this was built with
the feature `peers`. For meaningful figures, build with --release and use a quiet machine.

  --quick     one round with very little work
  --json      one line of JSON for each section, instead of tables
  --only TEXT measures only the cases whose names contain TEXT
  --rounds N  how often each subject is measured
  --dir PATH  where files are written, instead of the directory for temporary ones
  --keep PATH keeps the stores of the section `open` there, and reuses those that it finds
  --list      lists the sections

RocksDB needs the feature `rocksdb` and libclang, and compiles C++ for half an hour or more. To use
an installed build instead, set ROCKSDB_LIB_DIR and LD_LIBRARY_PATH to its directory `lib`.
";

/// The options of the command line.
struct Args {
    sections: Vec<&'static Section>,
    setting: Setting,
    is_json: bool,
}

fn main() -> ExitCode {
    let args = match parse(std::env::args().skip(1)) {
        Ok(Some(args)) => args,
        Ok(None) => return ExitCode::SUCCESS,
        Err(error) => {
            eprint!("{error}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    for section in args.sections {
        let results = compare::run(section, &args.setting);
        if args.is_json {
            println!("{}", compare::json(section, &results));
        } else {
            compare::print(section, &results);
        }
    }
    ExitCode::SUCCESS
}

/// Parses the command line. Returns `None` after an option that runs no section, such as `--help`.
fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Option<Args>, String> {
    let mut args = Args {
        sections: Vec::new(),
        setting: Setting::full(),
        is_json: false,
    };
    let mut rounds = None;
    let mut dir = None;
    let mut only = None;
    let mut keep = None;
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{argument} needs a value"));
        match argument.as_str() {
            "--quick" => args.setting = Setting::quick(),
            "--json" => args.is_json = true,
            "--rounds" => rounds = Some(value()?.parse().map_err(|_| "rounds: not a number")?),
            "--dir" => dir = Some(value()?),
            "--only" => only = Some(value()?),
            "--keep" => keep = Some(value()?.into()),
            // The sections `growth` and `open` start this program again for each measurement.
            "--events" => {
                compare::run_events(&value()?);
                return Ok(None);
            }
            "--open" => {
                compare::open_store(&value()?, value()?.as_ref());
                return Ok(None);
            }
            "--list" => {
                for section in compare::sections() {
                    println!("{:12} {}", section.name, section.what);
                }
                return Ok(None);
            }
            "--help" | "-h" => {
                print!("{USAGE}");
                return Ok(None);
            }
            name => {
                let found = compare::sections()
                    .iter()
                    .find(|section| section.name == name);
                let found = found.ok_or(format!("there is no section {name}"))?;
                args.sections.push(found);
            }
        }
    }
    args.setting.rounds = rounds.unwrap_or(args.setting.rounds).max(1);
    if let Some(dir) = dir {
        args.setting.dir = dir.into();
    }
    args.setting.keep = keep;
    args.setting.only = only.unwrap_or_default();
    if args.sections.is_empty() {
        args.sections = compare::sections().to_vec();
    }
    Ok(Some(args))
}
