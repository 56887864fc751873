//! `swarmd`, the daemon of one host: always a worker, and also a manager while its role says so.
//!
//! This crate starts and stops the worker and the manager, and manages this host's membership. The rules of the cluster are in
//! `core/state` and `manager`.
//!
//! Entry points:
//!
//! - `membership/`: joining, leaving, recovery and restore
//! - `local_api/`: the local socket
//! - `upkeep/`: follows changes of the node's role, certificate and address
//! - `process/standby.rs`, `process/proxy.rs`: the helper processes

// Each module uses only modules above it.
mod args;

mod host;
mod process;

mod state_dir;

mod node;

mod daemon;

mod upkeep;

mod membership;

mod local_api;

mod docker_api;
mod metrics;

use clap::Parser;
use daemon::Daemon;
use local_api::socket;
use process::{core_dumps, directory_locks, heap, helper, log, manual, privileges, proxy, standby, systemd};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The exit code for a wrong command line, the same that clap uses.
const USAGE: u8 = 2;
/// How long each API server may take to finish when the daemon stops.
const SERVER_STOP_DEADLINE: Duration = Duration::from_secs(1);
/// How long the exit waits for blocking work that still runs.
const RUNTIME_STOP_DEADLINE: Duration = Duration::from_secs(2);

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let print_error = |error: anyhow::Error| {
        let text = format!("{error:#}");
        // `systemctl status` shows it even if the journal has many newer lines.
        systemd::failed(&text);
        // For the journal, the prefix `<3>` marks the line as an error (sd-daemon(3)).
        let priority = if log::is_read_by_journal() { "<3>" } else { "" };
        eprintln!("{priority}swarmd: {text}");
    };
    let args = args::Args::parse();
    if args.man {
        return manual::print();
    }
    let exit_code = |outcome: anyhow::Result<()>| {
        outcome.map_err(print_error).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
    };
    if args.standby {
        return exit_code(args.resolve_for_standby().and_then(|config| standby::run_alone(&config)));
    }
    if args.daemon_standby {
        return exit_code(standby::run_for_daemon());
    }
    if args.proxy {
        return exit_code(proxy::run());
    }
    if args.pause_guard {
        return exit_code(helper::guard_pause());
    }
    if args.stop_proxies {
        return exit_code(args.resolve_for_standby().and_then(|config| helper::stop_all(&config)));
    }
    let settings = args.resolve().and_then(|config| {
        let filter = log::filter(&config.log_level)?;
        Ok((config, filter))
    });
    let (config, filter) = match settings {
        Ok(settings) => settings,
        Err(error) => {
            print_error(error);
            return ExitCode::from(USAGE);
        }
    };
    exit_code(start(config, filter))
}

fn start(config: args::Config, filter: log::LogFilter) -> anyhow::Result<()> {
    swarm_netns::limit_heap_arenas();
    core_dumps::disable()?;
    privileges::check()?;
    log::start(config.log_format, filter)?;
    if let Err(error) = helper::raise_file_limit() {
        tracing::warn!("{error:#}");
    }
    if config.sets_fast_path {
        tracing::warn!(
            "the setting `fast-path` has no effect, because swarmd no longer has a fast path; remove it"
        );
    }
    if let Some(pid) = config.host_pid {
        swarm_worker::make_names_in_mounts_of(pid)?;
    }
    let locks = directory_locks::DirectoryLocks::acquire(&config.state_dir, &config.run_dir)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().thread_name("swarmd").build()?;
    let outcome = runtime.block_on(run(config));
    runtime.shutdown_timeout(RUNTIME_STOP_DEADLINE);
    drop(locks);
    outcome
}

async fn run(config: args::Config) -> anyhow::Result<()> {
    socket::check_path(&config.run_dir)?;
    let (run_dir, socket_path) = (config.run_dir.clone(), socket::path(&config.run_dir));
    let listener = tokio::spawn(async move { socket::bind_when_possible(&run_dir).await });
    let metrics_addr = config.metrics_addr;
    let docker_api = docker_api::DockerApi::open(&config);
    let daemon = Arc::new(Daemon::new(config.clone()));
    let read_only_api = docker_api::read_only::serve(&config.run_dir, daemon.clone());
    membership::resume::resume(&daemon).await?;
    let stop = CancellationToken::new();
    let calls = local_api::calls(&daemon);
    let server = tokio::spawn(local_api::serve(listener, calls.clone(), stop.clone()));
    let docker_api = docker_api.map(|api| api.start(daemon.clone(), calls.clone(), stop.clone()));
    let read_only_api = tokio::spawn(read_only_api);
    let metrics_server = metrics_addr.map(|addr| tokio::spawn(metrics::serve(addr, daemon.clone())));
    let watchdog = tokio::spawn(systemd::feed_watchdog());
    let trimmer = tokio::spawn(heap::keep_trimmed());
    systemd::ready();
    tracing::info!(version = swarm_version::WITH_COMMIT, socket = %socket_path.display(), "ready");

    let outcome = tokio::select! {
        signal = wait_for_stop_signal() => signal.map(|name| tracing::info!(signal = name, "stopping")),
        reason = daemon.launcher.fatal.wait() => Err(anyhow::anyhow!(reason)),
    };
    systemd::stopping();
    watchdog.abort();
    trimmer.abort();
    read_only_api.abort();
    metrics_server.iter().for_each(JoinHandle::abort);
    if !calls.finish(local_api::STOP_DEADLINE).await {
        tracing::warn!("stopping before a requested change is complete");
    }
    daemon.shutdown().await;
    stop.cancel();
    let _ = tokio::time::timeout(SERVER_STOP_DEADLINE, server).await;
    if let Some(api) = docker_api {
        api.finish(SERVER_STOP_DEADLINE).await;
    }
    let _ = std::fs::remove_file(socket_path);
    outcome
}

/// Returns the name of the signal that asks the daemon to stop.
async fn wait_for_stop_signal() -> anyhow::Result<&'static str> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let name = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    };
    Ok(name)
}
