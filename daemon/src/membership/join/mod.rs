//! `join`: makes this host a member of a cluster, with a join token and the addresses of managers.
//!
//! Before the first manager is asked, the request is written to disk with a request ID and the node's key. A retry sends the same
//! ID and key, so managers recognize the same join. If a manager rejects it, the request is removed from disk. If no manager
//! answers in time, the caller is told so, and the daemon keeps trying.

use crate::daemon::{Daemon, Phase};
use crate::host::address::{self, AddressError, AddressFlags, ChosenAddresses, DEFAULT_PORT};
use crate::node::joining::Joining;
use crate::state_dir::join_json::PendingJoin;
use crate::upkeep::become_member;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{JoinToken, NodeKey, random};
use swarm_model::{Availability, check_labels};
use swarm_proto::{enum_field_or, v1 as pb};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

mod attempt;

use attempt::Joined;

/// How long the caller of `join` waits while no manager responds.
const REPLY_WITHIN: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_secs(1);
const RESOLVE_DEADLINE: Duration = Duration::from_secs(2);

/// # Errors
/// The request is invalid, a manager rejected it, or the join was stopped. The files of the join are kept only if the daemon
/// stops; the next start then continues the join.
pub async fn join(daemon: &Arc<Daemon>, request: pb::JoinRequest) -> Result<pb::JoinResponse, Status> {
    let joining = {
        let _guard = daemon.lock_membership().await;
        daemon.must_be_outside()?;
        let pending = parse_request(&request, &resolve_managers(&request.remote_addrs).await)?;
        daemon
            .state
            .set_pending(&pending)
            .map_err(|e| Status::internal(format!("cannot save the pending join: {e}")))?;
        start_join(daemon, pending)
    };
    let reply_at = Instant::now() + REPLY_WITHIN;
    let mut response = wait_for_outcome(&joining, reply_at).await?;
    if let Ok(worker) = daemon.worker() {
        response.warnings.extend(timeout_at(reply_at, worker.data_path_warning()).await.unwrap_or_default());
    }
    Ok(response)
}

async fn wait_for_outcome(joining: &Joining, reply_at: Instant) -> Result<pb::JoinResponse, Status> {
    let mut outcome = joining.outcome.subscribe();
    let decided = timeout_at(reply_at, outcome.wait_for(Option::is_some)).await;
    match decided {
        Ok(Ok(done)) => done.clone().unwrap_or_else(|| Err(Status::cancelled("the join was stopped"))),
        Ok(Err(_sender_dropped)) => Err(Status::cancelled("the join was stopped")),
        Err(_elapsed) => {
            Ok(pb::JoinResponse { pending: true, message: joining.last_error(), ..Default::default() })
        }
    }
}

/// Continues a join that a restart interrupted.
pub fn resume(daemon: &Arc<Daemon>, pending: PendingJoin) {
    start_join(daemon, pending);
}

fn start_join(daemon: &Arc<Daemon>, pending: PendingJoin) -> Arc<Joining> {
    let joining = Joining::new();
    daemon.set_phase(Phase::Joining(joining.clone()));
    tokio::spawn(run(daemon.clone(), joining.clone(), pending));
    joining
}

/// Tries until this host is a member, is rejected, or the join is stopped.
async fn run(daemon: Arc<Daemon>, joining: Arc<Joining>, pending: PendingJoin) {
    loop {
        // Held for one attempt, so that `leave` finds either a running join or a member, not a half-made member.
        let guard = daemon.lock_membership().await;
        if joining.stop.is_cancelled() || joining.cancellation.is_cancelled() {
            break;
        }
        let attempt = attempt::attempt(&daemon, &pending, &joining.cancellation);
        let result = tokio::select! {
            result = attempt => result,
            () = joining.stop.cancelled() => break,
        };
        match result {
            Ok(Joined { running, skew_warning, nat_warning }) => {
                let member = running.member();
                let role = pb::Role::from(member.role).into();
                let advertise_warning = member.addresses().warning(&crate::host::addresses());
                let swarm_mode = daemon.launcher.swarm_mode_conflict().await.map(str::to_owned);
                let address_warning = nat_warning.or(advertise_warning);
                let warnings = [address_warning, skew_warning, swarm_mode].into_iter().flatten().collect();
                let node = member.node.to_string();
                let response = pb::JoinResponse { role, node, warnings, ..Default::default() };
                become_member(&daemon, running);
                joining.outcome.send_replace(Some(Ok(response)));
                return;
            }
            // `leave` waits for the guard, and then removes the files.
            Err(_) if joining.cancellation.is_cancelled() => break,
            Err(rejection) if is_final(&rejection) => return end_rejected(&daemon, &joining, rejection),
            Err(error) => {
                tracing::warn!(error = error.message(), "join failed, retrying");
                *joining.last_error.lock() = error.message().to_owned();
            }
        }
        drop(guard);
        tokio::select! {
            () = tokio::time::sleep(PAUSE) => {}
            () = joining.stop.cancelled() => break,
            () = joining.cancellation.cancelled() => break,
        }
    }
    let why = match joining.cancellation.is_cancelled() {
        true => "the join was stopped by `leave`",
        false => "the daemon is stopping; the join resumes when it restarts",
    };
    joining.outcome.send_replace(Some(Err(Status::cancelled(why))));
}

fn end_rejected(daemon: &Daemon, joining: &Joining, rejection: Status) {
    tracing::warn!(error = rejection.message(), "join rejected");
    let last_error = rejection.message().to_owned();
    if let Err(error) = daemon.state.forget() {
        tracing::error!(%error, "cannot remove the files of the failed join");
    }
    daemon.set_phase(Phase::Outside { last_error });
    joining.outcome.send_replace(Some(Err(rejection)));
}

/// False if another attempt may succeed: no manager responded, there is no leader, or the managers are overloaded.
fn is_final(status: &Status) -> bool {
    !matches!(
        status.code(),
        Code::Unavailable
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Unknown
            | Code::ResourceExhausted
            | Code::Aborted
    )
}

fn parse_request(request: &pb::JoinRequest, resolved: &[SocketAddr]) -> Result<PendingJoin, Status> {
    let invalid = |e: String| Status::invalid_argument(e);
    request.token.parse::<JoinToken>().map_err(|e| Status::unauthenticated(e.to_string()))?;
    let remotes = parse_managers("join", &request.remote_addrs)?;
    check_labels(&request.labels.clone().into_iter().collect()).map_err(|e| invalid(e.to_string()))?;
    let ChosenAddresses { advertise, listen, data_path, advertised_data_path } =
        choose_addresses(request, resolved)?;
    remotes.iter().try_for_each(|remote| must_be_another_host(remote, listen))?;
    let key = NodeKey::generate().and_then(|key| key.to_pem());
    let key = key.map_err(|e| Status::internal(e.to_string()))?;
    Ok(PendingJoin {
        token: request.token.trim().to_owned(),
        remotes,
        advertise,
        listen,
        data_path,
        advertised_data_path,
        availability: enum_field_or("availability", request.availability, Availability::Active)?,
        labels: request.labels.clone().into_iter().collect(),
        typed_addresses: Some(address_flags(request).to_stored()),
        request: random::new_id(),
        key: key.to_string(),
    })
}

/// Rejects this host's own address: the join would wait for itself.
fn must_be_another_host(remote: &str, listen: SocketAddr) -> Result<(), Status> {
    let Ok(addr) = remote.parse::<SocketAddr>() else { return Ok(()) };
    if crate::host::has(addr.ip()) && addr.port() == listen.port() {
        return Err(Status::invalid_argument(format!(
            "{remote} is this host itself; specify the address of a manager on another host"
        )));
    }
    Ok(())
}

/// Looks up the managers' addresses. A host with several addresses needs them to choose its own.
pub async fn resolve_managers(remotes: &[String]) -> Vec<SocketAddr> {
    let lookups = remotes.iter().filter_map(|given| parse_manager(given).ok()).map(|remote| async move {
        let found = tokio::time::timeout(RESOLVE_DEADLINE, tokio::net::lookup_host(remote)).await;
        found.ok().and_then(Result::ok).and_then(|mut addresses| addresses.next())
    });
    futures::future::join_all(lookups).await.into_iter().flatten().collect()
}

/// The managers as typed, each with a port.
pub fn parse_managers(verb: &str, given: &[String]) -> Result<Vec<String>, Status> {
    match given {
        [] => Err(Status::invalid_argument(format!("{verb} needs the address of a manager (HOST:PORT)"))),
        given => given.iter().map(|remote| parse_manager(remote)).collect(),
    }
}

/// One message for the failures of all addresses that were tried.
pub fn summarize(failures: &[String]) -> String {
    match failures {
        [only] => only.clone(),
        several => format!("every address failed ({})", several.join("; ")),
    }
}

/// `HOST:PORT`, or `HOST` with the default port.
fn parse_manager(given: &str) -> Result<String, Status> {
    let is_bare_ipv6 = given.parse::<std::net::Ipv6Addr>().is_ok();
    // The colons of `[::1]` do not start a port.
    let has_port = !given.ends_with(']') && given.rsplit_once(':').is_some_and(|(host, _)| !host.is_empty());
    let full = if is_bare_ipv6 {
        format!("[{given}]:{DEFAULT_PORT}")
    } else if has_port {
        given.to_owned()
    } else {
        format!("{given}:{DEFAULT_PORT}")
    };
    match full.parse::<swarm_identity::Address>() {
        Ok(_) => Ok(full),
        Err(error) => Err(Status::invalid_argument(error.to_string())),
    }
}

fn address_flags(request: &pb::JoinRequest) -> AddressFlags<'_> {
    AddressFlags {
        advertise: &request.advertise_addr,
        listen: &request.listen_addr,
        data_path: &request.data_path_addr,
        advertised_data_path: &request.data_path_advertise_addr,
    }
}

/// True if `error` says that several addresses could be advertised, and `ip` is an acceptable choice.
fn resolves_ambiguity(error: &AddressError, ip: IpAddr) -> bool {
    match error {
        AddressError::Several(_) => true,
        AddressError::InterfaceSeveral { flag: "--advertise-addr", has, .. } => {
            has.iter().any(|address| address.ip == ip)
        }
        _ => false,
    }
}

/// Chooses this host's addresses. If the host or the given interface has several, the source address of the route to the manager is
/// used. `init` cannot do that, because there is no manager yet.
fn choose_addresses(request: &pb::JoinRequest, remotes: &[SocketAddr]) -> Result<ChosenAddresses, Status> {
    let (host, typed) = (crate::host::addresses(), address_flags(request));
    let chosen = match address::choose(typed, &host) {
        Ok(chosen) => chosen,
        Err(error) => match crate::host::address_towards(remotes) {
            Some(ip) if resolves_ambiguity(&error, ip) => {
                let advertise = address::with_ip(typed.advertise, ip);
                address::choose(AddressFlags { advertise: &advertise, ..typed }, &host)?
            }
            _ => return Err(error.into()),
        },
    };
    let peers: Vec<IpAddr> = remotes.iter().map(SocketAddr::ip).collect();
    address::check_reachable(&peers, typed, &chosen, &host)?;
    Ok(chosen)
}
