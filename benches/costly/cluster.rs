//! Takes one cluster through a scene.

use crate::clients::Clients;
use crate::scene::{BROKERS, CORES, Random, Scene, TENANTS};
use axum::BoxError;
use deedbook_test_support::Process;
use deedbook_test_support::postgres::Postgres;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fmt};
use tokio::runtime::{Builder, Runtime};

const FAULT_ROUND: u32 = 3;
const MEASURED_ROUNDS: u32 = 5;

pub(crate) struct Run {
    pub(crate) scene: Scene,
    pub(crate) seed: u32,
    pub(crate) meter: &'static str,
    pub(crate) strategy: &'static str,
    pub(crate) rounds: u32,
    pub(crate) speed: u32,
}

pub(crate) struct Figures {
    /// The CPU time that each process has used, in percent of its capacity.
    points: Vec<f64>,
    bundles: Vec<usize>,
    pub(crate) moves: usize,
    /// The moves of bundles that had moved before.
    repeated: usize,
    splits: usize,
    unanswered: u64,
}

/// What a broker says about itself.
struct State {
    address: String,
    cpu_seconds: f64,
    /// The broker's bundles, each with its fencing token.
    bundles: Vec<(String, String)>,
}

pub(crate) fn runtime() -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build()
}

fn tell(broker: &mut Process, command: &str) -> Result<State, BoxError> {
    const ENDED: &str = "a broker has ended";
    writeln!(broker.stdin.as_ref().ok_or(ENDED)?, "{command}")?;
    let output = BufReader::new(broker.stdout.as_mut().ok_or(ENDED)?);
    let line = output.lines().next().ok_or(ENDED)??;
    let mut words = line.split(' ');
    Ok(State {
        address: words.next().ok_or(ENDED)?.to_owned(),
        cpu_seconds: words.next().ok_or(ENDED)?.parse()?,
        bundles: words
            .filter_map(|word| word.split_once('@'))
            .map(|(bundle, fence)| (bundle.to_owned(), fence.to_owned()))
            .collect(),
    })
}

fn states(brokers: &mut [Process]) -> Result<Vec<State>, BoxError> {
    brokers.iter_mut().map(|it| tell(it, "state")).collect()
}

impl Run {
    pub(crate) fn measure(&self) -> Result<Figures, BoxError> {
        let server = Postgres::start();
        let mut command = Command::new(env::current_exe()?);
        command.args(["broker", &server.url(), &self.scene.name()]);
        command.args([self.meter, self.strategy, &self.speed.to_string()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut brokers = [(); BROKERS].map(|()| Process::spawn(&mut command));
        let runtime = runtime()?;
        let clients = self.start_tenants(&mut brokers, &runtime)?;

        let interval = Duration::from_secs(60) / self.speed;
        let mut fences: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        let mut observe = |brokers: &mut [Process]| {
            let states = states(brokers)?;
            for (bundle, fence) in states.iter().flat_map(|state| state.bundles.clone()) {
                fences.entry(bundle).or_default().insert(fence);
            }
            Ok::<_, BoxError>(states)
        };
        let mut before = Vec::new();
        for round in 0..self.rounds {
            let states = observe(&mut brokers)?;
            if round == FAULT_ROUND {
                clients.fault.get_or_init(|| self.scene);
                let affected = brokers.iter_mut().enumerate();
                for (_, broker) in affected.filter(|(index, _)| self.scene.affects(*index)) {
                    tell(broker, "fault")?;
                }
            } else if round == self.rounds - MEASURED_ROUNDS {
                before = states;
                clients.take_unanswered();
            }
            runtime.block_on(async { tokio::time::sleep(interval).await });
        }
        let after = observe(&mut brokers)?;

        let capacity = CORES * (interval * MEASURED_ROUNDS).as_secs_f64();
        let used = after.iter().zip(before);
        let used = used.map(|(after, before)| after.cpu_seconds - before.cpu_seconds);
        let owners_beyond = |count| {
            fences
                .values()
                .map(move |it| it.len().saturating_sub(count))
        };
        Ok(Figures {
            points: used.map(|seconds| 100.0 * seconds / capacity).collect(),
            bundles: after.iter().map(|state| state.bundles.len()).collect(),
            moves: owners_beyond(1).sum(),
            repeated: owners_beyond(2).sum(),
            splits: (fences.len() - TENANTS).div_ceil(2),
            unanswered: clients.take_unanswered(),
        })
    }

    fn start_tenants(
        &self,
        brokers: &mut [Process],
        runtime: &Runtime,
    ) -> Result<Arc<Clients>, BoxError> {
        let addresses = states(brokers)?.into_iter().map(|state| state.address);
        let clients = Arc::new(Clients::new(addresses.collect()));
        let mut random = Random::new(self.seed.into());
        let tenants = self.scene.tenants(&mut random);
        for tenant in &tenants {
            let broker = brokers.get_mut(tenant.first_broker);
            let broker = broker.expect("the scene knows the number of brokers");
            tell(broker, &format!("take {}", tenant.number))?;
        }
        for tenant in tenants {
            let random = Random::new(random.unit().to_bits());
            runtime.spawn(Arc::clone(&clients).run(tenant, random));
        }
        Ok(clients)
    }
}

impl Figures {
    pub(crate) const HEADER: &str =
        "busiest/mean  moves  repeated  splits  unanswered  bundles           points";

    pub(crate) fn busiest_over_mean(&self) -> f64 {
        let busiest = self.points.iter().copied().fold(0.0, f64::max);
        busiest * BROKERS as f64 / self.points.iter().sum::<f64>()
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>12.3}{:>7}", self.busiest_over_mean(), self.moves)?;
        write!(f, "{:>10}{:>8}", self.repeated, self.splits)?;
        write!(f, "{:>10} %  ", self.unanswered)?;
        write!(f, "{:2?}  {:3.0?}", self.bundles, self.points)
    }
}
