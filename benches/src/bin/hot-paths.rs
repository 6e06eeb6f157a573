//! Runs paths whose instructions are counted, or lists them: `hot-paths [NAME...]`.

use deedbook_bench::hot_paths;
use std::process::ExitCode;

fn main() -> ExitCode {
    let names: Vec<_> = std::env::args().skip(1).collect();
    if names.is_empty() {
        for path in &hot_paths::ALL {
            println!("{:8} {}", path.name, path.what);
        }
    }
    for name in names {
        let Some(path) = hot_paths::ALL.iter().find(|path| path.name == name) else {
            eprintln!("there is no path {name}");
            return ExitCode::from(2);
        };
        println!("{name} {}", path.run());
    }
    ExitCode::SUCCESS
}
