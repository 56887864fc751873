//! Logs in to the hosts of one command, locks them, and collects their facts.

use super::inventory::Inventory;
use super::session::Session;
use super::{cluster, report};
use crate::args::connection::Selection;
use crate::args::host::Approval;
use crate::client::{Client, Target, ssh};
use crate::error::{CliError, exit};
use crate::stdio::say;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_hosts::{
    Cluster, Host, NamedDestination, NodeInfo, Notes, Obstacle, SshDestination, mark_copies, setup,
};
use tokio::time::Instant;

/// An installation that has lost its client may still be running.
const LOCK_WAIT: Duration = Duration::from_secs(300);

#[derive(Default)]
pub struct Fleet {
    pub hosts: Vec<Host>,
    /// In the order of `hosts`.
    sessions: Vec<Session>,
    pub inventory: Inventory,
    /// They are reported together with the plan's obstacles.
    pub errors: Vec<CliError>,
    /// The first destination of each machine, by its identity.
    machines: BTreeMap<String, SshDestination>,
    last_password: Option<String>,
    is_dry_run: bool,
}

/// A host between its login and its inspection.
struct Arrival {
    session: Session,
    given: Option<NamedDestination>,
    machine: String,
    user: String,
    client_address: String,
}

impl Fleet {
    pub fn new(inventory: Inventory, approval: Approval) -> Self {
        Self { inventory, is_dry_run: approval.dry_run, ..Self::default() }
    }

    /// All hosts of the selected cluster.
    pub async fn of_selection(selection: Selection, approval: Approval) -> Result<Self, CliError> {
        let mut fleet = Self::new(Inventory::selected(selection)?, approval);
        fleet.inspect(&[]).await?;
        fleet.identify_cluster()?;
        Ok(fleet)
    }

    /// Adds these hosts and those of the inventory. Logins happen one at a time, because each may ask questions.
    pub async fn inspect(&mut self, given: &[NamedDestination]) -> Result<(), CliError> {
        let mut wanted: Vec<_> =
            given.iter().map(|host| (host.destination.clone(), Some(host.clone()))).collect();
        let is_new = |known: &&SshDestination| {
            !given
                .iter()
                .map(|host| &host.destination)
                .chain(self.machines.values())
                .any(|other| other == *known)
        };
        wanted.extend(
            self.inventory.hosts.keys().filter(is_new).map(|destination| (destination.clone(), None)),
        );
        let mut arrivals = Vec::new();
        for (destination, given) in wanted {
            let is_given = given.is_some();
            match self.log_in(&destination, given).await {
                Ok(arrival) => arrivals.extend(arrival),
                Err(error) if error.exit_code() == exit::INTERRUPTED => return Err(error),
                Err(error) => self.note_failure(error, is_given),
            }
        }
        if !self.is_dry_run {
            lock_all(&arrivals).await?;
        }
        for (result, arrival) in
            join_all(arrivals.iter().map(Arrival::inspect)).await.into_iter().zip(arrivals)
        {
            match result {
                Ok(host) => self.add(host, arrival.session),
                Err(error) => self.note_failure(error, arrival.given.is_some()),
            }
        }
        mark_copies(&mut self.hosts);
        Ok(())
    }

    /// For a host that has rebooted, which has also freed its lock.
    pub async fn replace_session(&mut self, position: usize, session: Session) -> Result<(), CliError> {
        lock(&session).await?;
        ssh::forget_login(&session.destination).await;
        if let Some(former) = self.sessions.get_mut(position) {
            *former = session;
        }
        Ok(())
    }

    /// A host of the inventory may be dead or broken. The plan decides whether that matters.
    fn note_failure(&mut self, error: CliError, is_given: bool) {
        if is_given || error.exit_code() == exit::USAGE {
            self.errors.push(error);
        } else {
            say(&format!("warning: {}", error.without_help()));
        }
    }

    async fn log_in(
        &mut self,
        destination: &SshDestination,
        given: Option<NamedDestination>,
    ) -> Result<Option<Arrival>, CliError> {
        say(&format!("Inspecting {destination}"));
        let mut session = Session::open(destination).await?;
        let machine = session.call(&["machine_identity"]).await?;
        if let Some(first) = self.machines.get(&machine) {
            if given.is_some() {
                return Err(CliError::Usage(format!("{first} and {destination} are the same host")));
            }
            self.inventory.hosts.remove(destination);
            return Ok(None);
        }
        self.machines.insert(machine.clone(), destination.clone());
        let user = session.call(&["id", "-un"]).await?;
        let client_address = session.call(&["ssh_client"]).await?;
        session.become_root(&mut self.last_password).await?;
        Ok(Some(Arrival { session, given, machine, user, client_address }))
    }

    fn add(&mut self, host: Host, session: Session) {
        let is_foreign =
            host.cluster_id().zip(self.inventory.cluster.as_deref()).is_some_and(|(its, ours)| its != ours);
        if is_foreign && !host.is_given {
            return say(&format!(
                "warning: {} belongs to another cluster now, and is left alone",
                host.destination
            ));
        }
        self.hosts.push(host);
        self.sessions.push(session);
    }

    /// Hosts from `-H` come without the ID of their cluster.
    pub fn identify_cluster(&mut self) -> Result<(), CliError> {
        if self.inventory.cluster.is_none() {
            let found = setup::common_cluster(&self.hosts)
                .map_err(|obstacle| self.give_up([report::error_of(obstacle)]))?;
            self.inventory.cluster = found.map(str::to_owned);
        }
        Ok(())
    }

    /// Passes a plan on only if there is no obstacle of any kind.
    pub fn accept<P>(&self, planned: Result<P, Vec<Obstacle>>) -> Result<P, CliError> {
        match planned {
            Ok(plan) if self.errors.is_empty() => Ok(plan),
            planned => Err(self.give_up(planned.err().into_iter().flatten().map(report::error_of))),
        }
    }

    /// Prints these errors after those of the inspection.
    pub fn give_up(&self, errors: impl IntoIterator<Item = CliError>) -> CliError {
        let error = report::all_errors(self.errors.iter().cloned().chain(errors));
        say("Nothing was changed.");
        error
    }

    pub fn at(&self, position: usize) -> Result<(&Host, &Session), CliError> {
        let found = self.hosts.get(position).zip(self.sessions.get(position));
        found.ok_or_else(|| CliError::Failed("the plan names a host that was not inspected".into()))
    }

    pub fn managers(&self) -> impl Iterator<Item = (&Host, &Session)> {
        self.hosts
            .iter()
            .zip(&self.sessions)
            .filter(|(host, _)| !host.is_copy && host.node.as_ref().is_some_and(|node| node.is_manager))
    }

    /// Reads each daemon's membership again.
    pub async fn refresh(&mut self) -> Result<(), CliError> {
        let nodes = report::all(join_all(self.sessions.iter().map(node_info)).await)?;
        for (host, node) in self.hosts.iter_mut().zip(nodes) {
            host.node = node;
        }
        Ok(())
    }

    /// Connects to a manager, but not to the node with this ID.
    pub async fn connect(&self, except: Option<&str>) -> Result<Client, CliError> {
        let is_wanted = |host: &Host| {
            host.cluster_id() == self.inventory.cluster.as_deref()
                && host.node.as_ref().map(|node| node.id.as_str()) != except
        };
        let managers = self.managers().filter(|(host, _)| is_wanted(host));
        let (mut usable, others): (Vec<_>, Vec<_>) =
            managers.partition(|(host, _)| host.facts.login.can_use_socket);
        if usable.is_empty() {
            let (host, session) = others.first().ok_or_else(no_manager)?;
            session.dial_as_root().await?;
            usable.push((host, session));
        }
        let destinations = usable.iter().map(|(host, _)| host.destination.clone()).collect();
        Client::connect(&Target::of_ssh(destinations, self.inventory.cluster.clone())).await
    }

    pub async fn read_cluster(&self) -> Result<(Client, Cluster), CliError> {
        let client = self.connect(None).await?;
        let cluster = cluster::read_for_plan(&client).await?;
        Ok((client, cluster))
    }

    /// Stores the destination of every member that was reached, in place of any earlier one.
    pub fn remember_members(&mut self, cluster: &Cluster) -> Result<(), CliError> {
        let reached: Vec<_> = self
            .hosts
            .iter()
            .filter_map(|host| Some((host.destination.clone(), cluster.member_on(host)?.name.clone())))
            .collect();
        self.inventory.hosts.retain(|_, known| !reached.iter().any(|(_, name)| name == known));
        self.inventory.hosts.extend(reached);
        self.inventory.save()
    }
}

fn no_manager() -> CliError {
    CliError::Unavailable("none of the hosts that ssh has reached is a running manager of the cluster".into())
        .with_help("start or unlock a manager, or name one too in `swarmctl host add`")
}

/// Every command locks in the same order, so that two do not wait for each other.
async fn lock_all(arrivals: &[Arrival]) -> Result<(), CliError> {
    let sessions: BTreeMap<_, _> =
        arrivals.iter().map(|arrival| (&arrival.machine, &arrival.session)).collect();
    for session in sessions.values() {
        lock(session).await?;
    }
    Ok(())
}

async fn lock(session: &Session) -> Result<(), CliError> {
    if session.test(&["try_lock"]).await? {
        return Ok(());
    }
    let busy = format!(
        "{}: another `swarmctl host` command, or its last step, is still running",
        session.destination
    );
    say(&format!("note: {busy}; waiting"));
    let deadline = Instant::now() + LOCK_WAIT;
    while Instant::now() < deadline {
        if session.test(&["try_lock"]).await? {
            return Ok(());
        }
    }
    Err(CliError::Unavailable(busy).with_help("try again when it has finished"))
}

impl Arrival {
    async fn inspect(&self) -> Result<Host, CliError> {
        let session = &self.session;
        let time_s: i64 =
            session.call(&["date", "+%s"]).await?.parse().map_err(|error| unreadable(session, &error))?;
        let clock_offset_s = time_s.saturating_sub_unsigned(swarm_os::now_ms() / 1000);
        let report = session.call(&["inspect", &self.user, &self.client_address]).await?;
        Ok(Host {
            destination: session.destination.clone(),
            is_given: self.given.is_some(),
            given_name: self.given.as_ref().and_then(|given| given.name.clone()),
            facts: report.parse().map_err(|error| unreadable(session, &error))?,
            node: node_info(session).await?,
            kept_package: serde_json::from_str(&session.call(&["kept_description"]).await?).ok(),
            notes: serde_json::from_str(&session.call(&["read_notes"]).await?).unwrap_or_default(),
            clock_offset_s,
            is_copy: false,
        })
    }
}

/// `None` if no daemon responds.
pub async fn node_info(session: &Session) -> Result<Option<NodeInfo>, CliError> {
    let json = Some(session.call(&["node_info"]).await?).filter(|json| !json.is_empty());
    json.map(|json| serde_json::from_str(&json)).transpose().map_err(|error| unreadable(session, &error))
}

pub async fn write_notes(session: &Session, notes: &Notes) -> Result<(), CliError> {
    let json = serde_json::to_string(notes).map_err(|error| CliError::Failed(error.to_string()))?;
    session.run(&["write_notes", &json]).await
}

fn unreadable(session: &Session, cause: &dyn std::fmt::Display) -> CliError {
    CliError::Failed(format!("{}: cannot read the host's response: {cause}", session.destination))
}
