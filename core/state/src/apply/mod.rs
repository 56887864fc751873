//! Applies log entries to the replicated state. Nothing else changes it.
//!
//! A command is checked completely before anything is changed. A rejection is a reply and changes nothing. The caller's permission
//! is checked before the entry is proposed, not here.

mod access;
mod backups;
mod ca;
pub(crate) mod capacity;
mod certificates;
mod closing_networks;
mod cluster;
mod duties;
mod encryption;
mod endpoint;
mod eviction;
mod gates;
mod global_volume;
mod growth;
mod hand_over;
mod hook;
mod images;
mod job;
mod key_generations;
mod lock;
mod name_owners;
mod names;
mod network;
mod node;
mod notifications;
mod one_off;
mod ownership;
mod port_modes;
mod ports;
mod probes;
mod quota;
mod readiness;
mod rebalance;
mod recovery;
mod releases;
mod role;
mod rollbacks;
mod rollout;
mod routes;
mod safe_defaults;
mod secrets_and_configs;
mod service;
mod slot;
mod task;
mod task_endpoints;
mod task_names;
mod task_report;
mod text;
mod version;
mod virtuals;
mod volume;
mod volume_move;

pub use task_endpoints::slot_in_endpoint_name;

use crate::{Applied, Command, Confined, Entry, Event, Refusal, Reply, State};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{Grants, NetworkId, NodeId, Revision};

/// Applies the entry at Raft index `index`. Deterministic: the same state and entry give the same state and reply on every
/// manager, whatever the entry contains.
pub fn apply(state: &mut State, index: Revision, entry: &Entry) -> Applied {
    apply_entry(state, index, entry, false)
}

/// Applies the entry to a copy of the state, as the step of a new release. The open release does not object, because it will have
/// been superseded by then.
pub fn rehearse(copy: &mut State, entry: &Entry) -> Reply {
    apply_entry(copy, copy.revision() + 1, entry, true).reply
}

fn apply_entry(state: &mut State, index: Revision, entry: &Entry, is_of_release: bool) -> Applied {
    let applied = state.tables.applied;
    if index <= applied {
        let reply = Reply::Refused(Refusal::AlreadyApplied { index, applied });
        return Applied { reply, events: Vec::new() };
    }
    state.tables.applied = index;
    state.tables.clock.advance(entry.now_ms);
    state.tables.requests.forget_old(state.tables.clock.ms);
    let verb = entry.command.verb();
    if let Some(reply) = entry.request.and_then(|request| state.tables.requests.recall(&request, verb)) {
        return Applied { reply, events: Vec::new() };
    }
    let mut step =
        Step { state, index, wall_ms: entry.now_ms, deployer: None, is_of_release, events: Vec::new() };
    let reply = step.run(&entry.command).unwrap_or_else(Reply::Refused);
    closing_networks::remove_vacated(&mut step);
    releases::follow(&mut step, &entry.command, &reply);
    notifications::end_restore(step.state);
    let mut events = step.events;
    let former_edge = state.edge().cloned();
    state.refresh_edge(&mut events);
    if events.contains(&Event::EdgeChanged) {
        releases::note_stricter_logins(state, former_edge.as_deref());
    }
    // The leader repeats an outdated check, and proposes the command again with the same request ID.
    if let Some(request) = entry.request
        && reply != Reply::Refused(Refusal::CheckOutdated)
    {
        state.tables.requests.remember(request, verb, state.tables.clock.ms, reply.clone());
    }
    Applied { reply, events }
}

/// The state while one entry is applied, and the events so far.
struct Step<'a> {
    state: &'a mut State,
    index: Revision,
    /// The proposer's wall clock, for the times in records, and for the expiry of tokens and certificates. Resting addresses and
    /// remembered requests follow the state's own clock.
    wall_ms: u64,
    /// The grants of the deployer that has sent the command.
    deployer: Option<Arc<Grants>>,
    /// True if the leader takes a step of a release.
    is_of_release: bool,
    events: Vec<Event>,
}

impl Step<'_> {
    fn run(&mut self, command: &Command) -> Result<Reply, Refusal> {
        self.state.check_logged_text(command)?;
        let needs_cluster = !matches!(command, Command::NoOp | Command::CreateCluster(_));
        if needs_cluster && self.state.tables.cluster.is_none() {
            return Err(Refusal::NoCluster);
        }
        match command {
            Command::NoOp => Ok(Reply::Done),
            Command::Confined(confined) => self.run_confined(confined),
            Command::CreateCluster(create) => cluster::create(self, create),
            Command::RotateJoinSecret(rotate) => cluster::rotate_join_secret(self, rotate),
            Command::AdmitNode(admit) => node::admit(self, admit),
            Command::RegisterNode(register) => node::register(self, register),
            Command::SetNodeStatus { node, state, message, session } => {
                node::set_status(self, *node, *state, message, session.as_ref())
            }
            Command::SetManager { node, manager } => node::set_manager(self, *node, manager.as_ref()),
            Command::LeaveNode { node } => node::leave(self, *node),
            Command::CreateNetwork(create) => network::create(self, create),
            Command::RemoveNetwork { network } => network::remove(self, *network),
            Command::PruneNetworks => Ok(network::prune(self)),
            Command::AddSubnet(add) => growth::add_subnet(self, add),
            Command::LabelEndpoint(label) => endpoint::label(self, label),
            Command::CreateEndpoints(create) => endpoint::create(self, create),
            Command::ReleaseEndpoints { node, endpoints } => endpoint::release(self, *node, endpoints),
            Command::UpdateNode(update) => role::update(self, update),
            Command::RemoveNode { node, force } => role::remove(self, *node, *force),
            Command::ReplaceManagers(replace) => recovery::replace_managers(self, replace),
            Command::SetFeatureLevel { level, leader_records } => {
                cluster::set_feature_level(self, *level, leader_records.as_ref())
            }
            Command::SetLock(set) => lock::set(self, set),
            Command::UpdateSettings(change) => ca::update_settings(self, change),
            Command::RotateRoot(rotate) => ca::begin_rotation(self, rotate),
            Command::NoteRenewed { node, rotation } => ca::note_renewed(self, *node, *rotation),
            Command::FinishRotation { rotation } => ca::finish_rotation(self, *rotation),
            Command::CreateToken(create) => access::create_token(self, create),
            Command::RevokeToken { token } => access::revoke_token(self, *token),
            Command::AdmitByToken(admit) => access::admit_by_token(self, admit),
            Command::CreateUser(create) => access::create_user(self, create),
            Command::RenewUser { user, expires_ms } => access::renew_user(self, *user, *expires_ms),
            Command::UpdateGrants(update) => access::update_grants(self, update),
            Command::RemoveUser { user } => access::remove_user(self, *user),
            Command::AddKeyGeneration(new) => key_generations::add(self, new),
            Command::NoteIncarnation(note) => node::note_incarnation(self, note),
            Command::NameEndpoint(named) => endpoint::rename(self, named),
            Command::SetReadiness(set) => readiness::set(self, set),
            Command::CreateService(create) => service::create(self, create),
            Command::UpdateService(update) => version::update(self, update),
            Command::RemoveService { service } => service::remove(self, *service),
            Command::PlaceTasks(tasks) => task::place(self, tasks),
            Command::StopTasks(tasks) => task::stop(self, tasks),
            Command::ReportTasks(report) => task_report::report(self, report),
            Command::NoteEngine(note) => node::note_engine(self, note),
            Command::CreateFile(create) => secrets_and_configs::create(self, create),
            Command::UpdateFile(update) => secrets_and_configs::update(self, update),
            Command::RemoveFile { file } => secrets_and_configs::remove(self, *file),
            Command::JudgeVersion(judge) => rollout::record_verdict(self, judge),
            Command::AnnounceStop(stop) => node::set_grace(self, stop.node, stop.session, true),
            Command::NoteExits { node, session, tasks } => {
                task_report::note_exits(self, *node, *session, tasks)
            }
            Command::EndGrace { node, session } => node::set_grace(self, *node, *session, false),
            Command::FinishHandOvers(tasks) => hand_over::finish(self, tasks),
            Command::ExpireRetiredAddresses => Ok(hand_over::expire_addresses(self)),
            Command::ChangeTasks(change) => task::change(self, change),
            Command::ChangeRun(change) => job::change_run(self, change),
            Command::MoveTasks(moves) => rebalance::move_tasks(self, moves),
            Command::ReassignVolumes(reassign) => volume::reassign(self, reassign),
            Command::ForgetVolume { name, node } => volume::forget(self, name, *node),
            Command::BeginMove(begin) => volume_move::begin(self, begin),
            Command::AdvanceMove(advance) => volume_move::advance(self, advance),
            Command::AbortMove { id, reason } => volume_move::abort(self, *id, reason),
            Command::NoteImport(import) => volume_move::note_import(self, import),
            Command::PutCertificate(record) => certificates::put(self, record),
            Command::RemoveCertificate { host } => Ok(certificates::remove(self, host)),
            Command::RenewCertificate { host } => certificates::request_renewal(self, host),
            Command::SetAcmeAccount(account) => Ok(certificates::set_account(self, account.as_ref())),
            Command::AddImage(image) => images::add(self, image),
            Command::RemoveImage { reference, if_revision } => images::remove(self, reference, *if_revision),
            Command::ChangeHistory(change) => releases::change_history(self, change),
            Command::AdvanceHook(advance) => hook::advance(self, advance),
            Command::Promote(promote) => releases::promote(self, promote),
            Command::AdvanceRelease(advance) => releases::advance(self, advance),
            Command::NoteTunnel(note) => encryption::note_tunnel(self, note),
            Command::ChangeBackups(change) => backups::change(self, change),
            Command::ChangeNotifications(change) => Ok(notifications::change(self, change)),
            Command::AdvanceEncryption(advance) => Ok(encryption::advance(self, advance)),
            Command::SetCutOff { node, is_cut_off } => node::set_cut_off(self, *node, *is_cut_off),
        }
    }

    fn run_confined(&mut self, confined: &Confined) -> Result<Reply, Refusal> {
        ownership::check_still_valid(self.state, confined)?;
        self.deployer = self.state.user(&confined.user).and_then(|user| user.grants.clone());
        self.run(&confined.command)
    }

    fn host(&self, node: NodeId) -> String {
        self.state.hostname(node)
    }

    fn network_name(&self, network: NetworkId) -> String {
        self.state.network(&network).map_or_else(|| network.to_string(), |network| network.name().to_string())
    }
}
