//! One run of the chaos test: sets up the cluster, starts clients and faults, and collects the results of all checks.

use crate::caller::Caller;
use crate::faults::Injector;
use crate::final_checks;
use crate::kernel;
use crate::monitor::{self, ResourceUse, TermReports, TermWatch};
use crate::plan::{Step, plan};
use crate::roles::Roles;
use crate::work::{Client, Workload, addresses, labels, networks};
use anyhow::{Context, Result, anyhow, bail, ensure};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::thread;
use std::time::Duration;
use swarm_tests::linear::{Violation, check_history};
use swarm_tests::poll::pause;
use swarm_tests::regions::RegionLink;
use swarm_tests::sandbox::all_ping;
use swarm_tests::shim::{self, Shim};
use swarm_tests::stream::Stream;
use swarm_tests::{Host, Sandbox, Setup, World, view};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

pub const MANAGERS: usize = 3;
/// The hosts that clients use: managers and workers.
pub const HOSTS: usize = 5;
/// One more host, which leaves and joins again.
const SPARE: usize = HOSTS + 1;
const NETWORK_CLIENTS: u32 = 4;
const LABEL_CLIENTS: u32 = 3;
const CLIENTS_PER_WORKER: u32 = 2;
/// How many namespaces an address client has, including those whose last call has an unknown outcome.
const NAMESPACES: usize = 12;
/// The time for clients to finish their last call.
const ENDING: Duration = Duration::from_secs(30);
const MEASURE_EVERY: Duration = Duration::from_millis(500);
/// The hosts whose sandboxes send datagrams all the time.
const TALKERS: [usize; 3] = [1, 4, 5];
/// The hosts in the second region. No datagram of a talker may be lost, so they are not among them.
const DISTANT: [usize; 2] = [3, SPARE];

/// The directory for histories that are not linearizable.
fn history_directory() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("chaos")
}

/// Panics with the failed checks and the command that repeats the run.
pub fn run(seed: u64, seconds: usize) {
    let plan = plan(seed, seconds, (MANAGERS, HOSTS));
    swarm_tests::scenario(Setup::hosts(SPARE).quick_elections().never_retried(), |world| {
        play(world, seed, &plan)
            .map_err(|e| anyhow!("{e:#}\nreproduce: make chaos SEED={seed} SECONDS={seconds}"))
    });
}

fn play(world: &World, seed: u64, plan: &[Step]) -> Result<()> {
    let link = RegionLink::new(world, &DISTANT.map(|number| world.host(number)))?;
    let shims = form_cluster(world)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let talkers = attach_talkers(world)?;
    let streams = streams(&talkers)?;
    let workload = Arc::new(workload(world)?);
    let leader = Arc::new(AtomicUsize::new(0));
    let terms = Arc::new(Mutex::new(TermReports::default()));
    let mut tasks = clients(&runtime, world, &workload, seed)?;
    let nodes = Arc::new(host_numbers(world)?);
    for manager in &workload.managers {
        let watch = TermWatch { terms: terms.clone(), nodes: nodes.clone(), leader: leader.clone() };
        tasks.spawn_on(monitor::watch_terms(Arc::clone(&workload), manager.clone(), watch), runtime.handle());
    }
    let roles =
        Roles { world, workload: &workload, runtime: runtime.handle().clone(), spare: world.host(SPARE) };
    let injector = Injector::new(world, (&workload, &leader), roles, shims, link);
    let (faults, usage) = measure_during(world, || injector.play(plan));
    let healed = faults.and_then(|()| final_checks::wait_until_writable(&runtime, &workload));
    workload.end();
    let ended = runtime.block_on(wait_for_clients(tasks));
    let names: Vec<String> = talkers.iter().map(|talker| talker.name.clone()).collect();
    let settled = healed.and_then(|took| {
        ended?;
        final_checks::detach_all(&runtime, &workload, &names)?;
        final_checks::read_all(&runtime, &workload, &world.hosts()[..HOSTS])?;
        final_checks::check_managers_agree(&runtime, &workload, &names)?;
        Ok(took)
    });
    let verdicts = [
        settled.map(|took| {
            println!(
                "all managers accept writes {took:?} after the faults; {} terms had a leader",
                terms.lock().terms_with_leader()
            )
        }),
        streams.into_iter().try_for_each(|stream| stream.end().map(drop)),
        usage.problem().map_or(Ok(()), |problem| bail!("{problem}")),
        kernel::check_data_plane(world, &talkers),
        kernel::check_nothing_left(world, talkers),
        check_problems(&workload),
        check_recorded_history(&workload, seed),
    ];
    let problems: Vec<String> =
        verdicts.into_iter().filter_map(Result::err).map(|e| format!("{e:#}")).collect();
    report(&workload, &injector, usage);
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

fn form_cluster(world: &World) -> Result<Vec<Shim>> {
    let library = shim::build(world.dir())?;
    let shims = world.hosts().iter().map(|host| Shim::load_into(host, &library, world.dir()));
    let shims = shims.collect::<Result<Vec<_>>>()?;
    world.form(&["manager", "manager", "worker", "worker", "worker"])?;
    world.hosts().iter().try_for_each(shim::ensure_loaded)?;
    let network =
        format!("network create --attachable --subnet {} {}", addresses::SUBNET, addresses::NETWORK);
    world.host(1).ctl(&network)?.ok()?;
    Ok(shims)
}

fn attach_talkers(world: &World) -> Result<Vec<Sandbox<'_>>> {
    let attach = |n: &usize| {
        world.host(*n).attach(&format!("talker-{n}"), &format!("--network {}", addresses::NETWORK))
    };
    let talkers = TALKERS.iter().map(attach).collect::<Result<Vec<_>>>()?;
    all_ping(&talkers.iter().collect::<Vec<_>>())?;
    Ok(talkers)
}

/// Each sandbox sends to the next one.
fn streams(talkers: &[Sandbox<'_>]) -> Result<Vec<Stream>> {
    let next = talkers.iter().cycle().skip(1);
    let start = |(from, to): (&Sandbox<'_>, &Sandbox<'_>)| {
        Stream::start(&format!("{} to {}", from.name, to.name), from.net(), to.net(), to.ip()?)
    };
    talkers.iter().zip(next).map(start).collect()
}

fn workload(world: &World) -> Result<Workload> {
    let (managers, workers) = world.hosts()[..HOSTS].split_at(MANAGERS);
    let callers = |hosts: &[Host]| hosts.iter().map(Caller::of).collect::<Result<Vec<_>>>();
    Ok(Workload::new(callers(managers)?, callers(workers)?))
}

/// Maps node ids to host numbers.
fn host_numbers(world: &World) -> Result<BTreeMap<String, usize>> {
    let number = |host: &Host| {
        Ok((view::text(&host.info()?, "node_id").context("no node id in `info`")?, host.number))
    };
    world.hosts()[..HOSTS].iter().map(number).collect()
}

fn clients(runtime: &Runtime, world: &World, workload: &Arc<Workload>, seed: u64) -> Result<JoinSet<()>> {
    let mut tasks = JoinSet::new();
    let mut number = 0;
    for _ in 0..NETWORK_CLIENTS {
        number += 1;
        tasks.spawn_on(networks::run(Arc::clone(workload), Client::new(number, seed)), runtime.handle());
    }
    let names: Vec<String> = world.hosts()[..HOSTS].iter().map(|host| host.name.clone()).collect();
    for _ in 0..LABEL_CLIENTS {
        number += 1;
        let work = labels::run(Arc::clone(workload), Client::new(number, seed), names.clone());
        tasks.spawn_on(work, runtime.handle());
    }
    for worker in &workload.workers {
        for _ in 0..CLIENTS_PER_WORKER {
            number += 1;
            let names = (0..NAMESPACES).map(|n| format!("c{number}n{n}"));
            let namespaces =
                names.map(|name| world.host(worker.host).add_netns(&name)).collect::<Result<Vec<_>>>()?;
            let place = addresses::Site { worker: worker.clone(), namespaces };
            tasks.spawn_on(
                addresses::run(Arc::clone(workload), Client::new(number, seed), place),
                runtime.handle(),
            );
        }
    }
    Ok(tasks)
}

async fn wait_for_clients(mut tasks: JoinSet<()>) -> Result<()> {
    let end = async {
        while let Some(ended) = tasks.join_next().await {
            ended.context("a client failed")?;
        }
        Ok(())
    };
    tokio::time::timeout(ENDING, end).await.context("clients did not end")?
}

/// Runs `act` and measures the daemons' memory and open files meanwhile.
fn measure_during<T: Send>(world: &World, act: impl FnOnce() -> T + Send) -> (T, ResourceUse) {
    let mut usage = ResourceUse::default();
    let done = thread::scope(|scope| {
        let acting = scope.spawn(act);
        while !acting.is_finished() {
            usage.measure(world);
            pause(MEASURE_EVERY);
        }
        acting.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    (done, usage)
}

fn check_problems(workload: &Workload) -> Result<()> {
    let problems = workload.recorder.problems();
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

/// Checks the history, and saves it if it is not linearizable.
fn check_recorded_history(workload: &Workload, seed: u64) -> Result<()> {
    let history = workload.recorder.history();
    match check_history(&history) {
        Ok(checked) => {
            println!("linearizable: {checked:?}");
            Ok(())
        }
        Err(violations) => {
            std::fs::create_dir_all(history_directory())?;
            let file = history_directory().join(format!("history-{seed}.jsonl"));
            history.save(&file)?;
            let texts: Vec<String> = violations.iter().map(Violation::to_string).collect();
            bail!(
                "the history (kept in {}) is not linearizable (I6, I7):\n{}",
                file.display(),
                texts.join("\n")
            )
        }
    }
}

fn report(workload: &Workload, injector: &Injector<'_>, usage: ResourceUse) {
    injector.actions().iter().for_each(|line| println!("{line}"));
    println!("{:#?}\nhighest usage of a daemon: {usage:?}", workload.recorder.tally());
}
