//! Compares `balance_by_cpu` with `balance_by_traffic` on real HTTP brokers. [`USAGE`] says how.

mod broker;
mod clients;
mod cluster;
mod scene;

use axum::BoxError;
use cluster::{Figures, Run};
use scene::Scene;
use std::process::ExitCode;
use std::{env, thread};

const USAGE: &str = "\
usage: cargo run --release -p deedbook-costly --example costly -- [OPTION...] SCENE...

For each scene and seed, runs a cluster with each meter, side by side. A cluster has its own
PostgreSQL server, four broker processes and 24 tenants, whose clients send each request to a random
broker. It needs a third of a core. The figures are those of its last five rounds.

In these scenes, the last broker starts empty:
  equal    all requests cost the same
  costs    a quarter of the tenants send few, costly requests
These start even, have a splitter, and change after three rounds:
  slow     the last broker's storage answers a quarter of its requests
  hangs    it answers none
  fails    it fails at once
  outage   the storage of all brokers hangs, and clients try each request five times
  tenants  the requests of a quarter of the tenants fail on every broker
  polls    a quarter of the tenants add four long polls to each request, and cancel them

  --seeds N      runs the seeds 1 to N (default: 1)
  --rounds N     the length of a run, at least 10 (default: 30)
  --speed N      rounds in a minute; 1 is a broker's default (default: 20)
  --payback      uses that strategy instead of avg";

const METERS: [&str; 2] = ["traffic", "cpu"];

struct Options {
    scenes: Vec<Scene>,
    seeds: u32,
    rounds: u32,
    speed: u32,
    strategy: &'static str,
}

fn main() -> Result<ExitCode, BoxError> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    if let ["broker", rest @ ..] = arguments.as_slice() {
        broker::run(rest)?;
    } else if arguments.contains(&"--help") {
        println!("{USAGE}");
    } else if let Some(options) = Options::parse(&arguments) {
        println!("scene    seed  meter    {}", Figures::HEADER);
        for scene in &options.scenes {
            options.compare(*scene)?;
        }
    } else {
        eprintln!("{USAGE}");
        return Ok(ExitCode::from(2));
    }
    Ok(ExitCode::SUCCESS)
}

impl Options {
    fn parse(arguments: &[&str]) -> Option<Self> {
        let mut options = Self {
            scenes: Vec::new(),
            seeds: 1,
            rounds: 30,
            speed: 20,
            strategy: "avg",
        };
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            let mut at_least = |min| arguments.next()?.parse().ok().filter(|it| *it >= min);
            match *argument {
                "--seeds" => options.seeds = at_least(1)?,
                "--rounds" => options.rounds = at_least(10)?,
                "--speed" => options.speed = at_least(1)?,
                "--payback" => options.strategy = "payback",
                name => options.scenes.push(Scene::named(name)?),
            }
        }
        (!options.scenes.is_empty()).then_some(options)
    }

    fn compare(&self, scene: Scene) -> Result<(), BoxError> {
        let name = scene.name();
        let mut sums = METERS.map(|meter| (meter, 0.0, 0.0));
        for seed in 1..=self.seeds {
            let runs = METERS.map(|meter| {
                let run = Run {
                    scene,
                    seed,
                    meter,
                    strategy: self.strategy,
                    rounds: self.rounds,
                    speed: self.speed,
                };
                thread::spawn(move || run.measure())
            });
            // Both must end, and stop their processes, before an error ends this one.
            let results = runs.map(thread::JoinHandle::join);
            for (result, (meter, ratios, moves)) in results.into_iter().zip(&mut sums) {
                let figures = result.map_err(|_| "a run has panicked")??;
                println!("{name:<9}{seed:>4}  {meter:<9}{figures}");
                *ratios += figures.busiest_over_mean();
                *moves += figures.moves as f64;
            }
        }
        for (meter, ratios, moves) in sums.into_iter().filter(|_| self.seeds > 1) {
            let [ratio, moves] = [ratios, moves].map(|sum| sum / f64::from(self.seeds));
            println!("{name:<9}mean  {meter:<9}{ratio:>12.3}{moves:>7.1}");
        }
        Ok(())
    }
}
