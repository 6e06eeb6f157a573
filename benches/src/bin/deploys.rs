//! Prints how even the load of generated clusters is after deploys and other events.

use deedbook::planner::Strategy;
use deedbook_bench::deploys::{Event, Options, Scene, Traces, run};
use std::process::ExitCode;
use std::str::FromStr;

const HELP: &str = "\
usage: deploys FIRST_SEED LAST_SEED EVENTS MACHINES STRATEGIES [OPTION...]

Takes 3 to 20 brokers through each event in virtual time, and prints a line for each run.
benches/deploys/summary compares files of such lines. Lists are separated by commas.

  EVENTS       surge1, surge25 (also 25 % unavailable), bluegreen, inplace, crash,
               scalein and scaleout (by a quarter)
  MACHINES     equal, or a third of them are slow (1.5 times), run other programs (25 points) or have
               twice the size: slow, other, sizes. With the suffix -moved, a new pod gets another
               machine than the one that it replaces
  STRATEGIES   such as avg, payback, count

  --traces FOLDER   also take traffic from azure.csv, planetlab.csv, google.csv and abilene.csv
  --brokers N       use this many brokers, at least 2
  --new-bundles N   place this many new bundles whenever a pod has started
  --grow PERCENT    add this share of pods, rounded up, before the first old one stops or crashes
  --short-lived     from the event on, add twice as many idle bundles, and replace them every 20 s
  --minutes N       keep balancing for 3, 10 or 30 minutes after the event
  --busy-log        keep changing the log before the event
  --lagging-log     pods close in the same instant without a drain, and member lists are ahead of the log
  --slow-server     from the event on, each pod reads the log and the member list 0.1 to 1 s late
  --early           the event begins in the first minute of the bundles, while some reports lack them
  --cold            balance from the first second
  --gathered        one pod has all bundles before the event, as after a release that crashed in acquire
  --meter NAME      traffic (the default) or cpu; with to-cpu and to-traffic, new pods have the other one
  --verbose         print each pod's true and [reported] points/bundles at each step

These figures are the busiest broker's true load over the mean, for the next five minutes:

  before, peak, after   before, during and after the event; afterN is N minutes later
  untouched             if there had been no event
  forced, repacked      if all bundles were packed by their true cost: with foresight, or by the last minute

`points` is the busiest broker's score, and `fullest` the most bundles over the share.
`empty` counts the brokers without bundles after the event. No figure includes short-lived bundles.
`moves` and `later` count the moves for each bundle, during the event and in the 30 minutes after it.
`drain` is the mean duration of a drain, in seconds.";

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    if arguments.iter().any(|it| it == "--help") {
        println!("{HELP}");
    } else if let Err(error) = run_all(&arguments) {
        eprintln!("{error}; see --help");
        return ExitCode::from(2);
    }
    ExitCode::SUCCESS
}

fn run_all(arguments: &[String]) -> Result<(), String> {
    let [first, last, events, machines, strategies, rest @ ..] = arguments else {
        return Err("too few arguments".to_owned());
    };
    let events = list(events, |name| {
        Event::ALL.into_iter().find(|it| it.name() == name)
    })?;
    let machines = list(machines, |name| {
        Scene::MACHINES.into_iter().find(|it| *it == name)
    })?;
    let strategies = list(strategies, |name| name.parse::<Strategy>().ok())?;
    let (options, traces) = options(rest)?;
    for seed in number::<u64>(first)?..=number(last)? {
        for event in &events {
            for machines in &machines {
                let scene = Scene::draw(seed, *event, machines, options, &traces);
                for strategy in &strategies {
                    let figures = run(&scene, *strategy).into_iter();
                    let figures = figures.map(|(name, value)| format!(" {name}={value:.3}"));
                    println!("{scene} strategy={strategy}{}", String::from_iter(figures));
                }
            }
        }
    }
    Ok(())
}

fn options(arguments: &[String]) -> Result<(Options, Traces), String> {
    let (mut options, mut traces) = (Options::default(), Traces::default());
    let mut arguments = arguments.iter();
    while let Some(name) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{name} needs a value"));
        match name.as_str() {
            "--traces" => traces = Traces::read(value()?.as_ref())?,
            "--brokers" => options.brokers = Some(number(value()?)?),
            "--new-bundles" => options.new_bundles = number(value()?)?,
            "--grow" => options.growth_percent = number(value()?)?,
            "--short-lived" => options.has_short_lived_bundles = true,
            "--minutes" => options.minutes = number(value()?)?,
            "--busy-log" => options.has_busy_log = true,
            "--lagging-log" => options.has_lagging_log = true,
            "--slow-server" => options.has_slow_server = true,
            "--early" => options.begins_early = true,
            "--cold" => options.starts_cold = true,
            "--gathered" => options.starts_gathered = true,
            "--meter" => options.measures_cpu = meters(value()?)?,
            "--verbose" => options.is_verbose = true,
            _ => return Err(format!("unknown option {name}")),
        }
    }
    if options.brokers.is_some_and(|count| count < 2) {
        return Err("--brokers must be at least 2".to_owned());
    }
    Ok((options, traces))
}

fn meters(name: &str) -> Result<[bool; 2], String> {
    match name {
        "traffic" => Ok([false, false]),
        "cpu" => Ok([true, true]),
        "to-cpu" => Ok([false, true]),
        "to-traffic" => Ok([true, false]),
        _ => Err(format!("unknown meter {name}")),
    }
}

fn list<T>(names: &str, find: impl Fn(&str) -> Option<T>) -> Result<Vec<T>, String> {
    let find = |name| find(name).ok_or(format!("unknown name {name}"));
    names.split(',').map(find).collect()
}

fn number<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("{text} is not a number"))
}
