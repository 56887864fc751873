//! Changes roles as an operator would: asks one manager after the other. In the end it restores the first roles.

use crate::caller::{CallOutcome, Caller};
use crate::work::Workload;
use anyhow::{Context, Result, bail, ensure};
use std::fmt;
use std::time::{Duration, Instant};
use swarm_proto::v1;
use swarm_tests::poll::pause;
use swarm_tests::rng::Rng;
use swarm_tests::{Host, World, view, within};
use tokio::runtime::Handle;

/// The time limit for one manager.
const ANSWER: Duration = Duration::from_secs(5);
/// The time limit for all managers, during faults.
const PATIENCE: Duration = Duration::from_secs(12);
/// The time limit to restore all roles. A joining node pauses between its attempts, in the end for seconds.
const RESTORE_LIMIT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The outcome of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Done,
    Refused(String),
    /// No manager answered. The request may have taken effect all the same.
    Unknown,
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::Unknown => f.write_str("not answered"),
        }
    }
}

pub struct Roles<'w> {
    pub world: &'w World,
    pub workload: &'w Workload,
    pub runtime: Handle,
    /// The host that leaves and joins again. No client uses it.
    pub spare: &'w Host,
}

impl Roles<'_> {
    /// Gives this role to a node, which is named by host name or id.
    pub fn set(&self, node: &str, role: v1::Role) -> Reply {
        let request_id = request_id();
        self.ask(|manager| {
            let request = v1::UpdateNodeRequest {
                reference: node.to_owned(),
                role: role.into(),
                request_id: request_id.clone(),
                ..v1::UpdateNodeRequest::default()
            };
            let ask = manager.control(ANSWER, |mut api| async move { api.update_node(request).await });
            to_reply(self.runtime.block_on(ask))
        })
    }

    fn remove(&self, node: &str) -> Reply {
        let request_id = request_id();
        self.ask(|manager| {
            let (reference, request_id) = (node.to_owned(), request_id.clone());
            let request = v1::RemoveNodeRequest { reference, force: true, request_id };
            let ask = manager.control(ANSWER, |mut api| async move { api.remove_node(request).await });
            to_reply(self.runtime.block_on(ask))
        })
    }

    /// Asks all managers in turn until one answers.
    fn ask(&self, one: impl Fn(&Caller) -> Option<Reply>) -> Reply {
        let begun = Instant::now();
        loop {
            let answered = self.workload.managers.iter().find_map(&one);
            if let Some(said) = answered {
                return said;
            }
            if begun.elapsed() > PATIENCE {
                return Reply::Unknown;
            }
            pause(RETRY_PAUSE);
        }
    }

    /// Takes the spare host out of the cluster. If `removed`, a manager removes it before it leaves.
    pub fn leave_cluster(&self, removed: bool) -> Result<()> {
        if removed && let Ok(id) = self.spare_id() {
            self.set(&id, v1::Role::Worker);
            self.remove(&id);
        }
        // With `--force`, it leaves even if no manager answers.
        within(RESTORE_LIMIT, "the spare host leaves", || {
            let left = self.spare.ctl("leave --force")?;
            ensure!(left.code == 0 || self.spare.ensure_outside().is_ok(), "{left}");
            Ok(())
        })?;
        Ok(())
    }

    /// Joins the spare host. If no manager answers in time, the join continues in the background.
    pub fn join(&self, role: v1::Role) -> Reply {
        let managers: Vec<String> =
            self.workload.managers.iter().map(|m| format!("{}:2377", self.world.host(m.host).ip)).collect();
        let token = self.workload.managers.iter().find_map(|manager| self.token(manager, role));
        let Some(token) = token else { return Reply::Unknown };
        match self.spare.ctl(&format!("join --token {token} {}", managers.join(" "))) {
            Ok(output) if output.code == 0 => Reply::Done,
            Ok(output) => Reply::Refused(output.stderr.trim().to_owned()),
            Err(_) => Reply::Unknown,
        }
    }

    fn token(&self, manager: &Caller, role: v1::Role) -> Option<String> {
        let request = v1::GetJoinTokenRequest { role: role.into() };
        let ask = manager.control(ANSWER, |mut api| async move { api.get_join_token(request).await });
        match self.runtime.block_on(ask) {
            CallOutcome::Answer(answer) => Some(answer.token),
            CallOutcome::Refused(_) | CallOutcome::NotAccepted | CallOutcome::Unknown => None,
        }
    }

    pub fn demote_spare(&self) -> Reply {
        match self.spare_id() {
            Ok(id) => self.set(&id, v1::Role::Worker),
            Err(_) => Reply::Unknown,
        }
    }

    fn spare_id(&self) -> Result<String> {
        view::text(&self.spare.info()?, "node_id")
            .filter(|id| !id.is_empty())
            .context("the spare host is in no cluster")
    }

    /// Waits until every node has its first role, and the records of the spare host's earlier memberships are
    /// deleted.
    pub fn restore(&self) -> Result<()> {
        within(RESTORE_LIMIT, "the roles are as they were", || {
            if self.spare_id().is_err() {
                self.join(v1::Role::Worker);
            }
            let spare = self.spare_id()?;
            let nodes = self.nodes()?;
            let wrong: Vec<String> = nodes.iter().filter_map(|node| self.correct(node, &spare)).collect();
            ensure!(wrong.is_empty(), "{}", wrong.join("; "));
            ensure!(nodes.len() == self.world.hosts().len(), "{} nodes are on record", nodes.len());
            Ok(())
        })
        .map(drop)
    }

    fn nodes(&self) -> Result<Vec<v1::Node>> {
        for manager in &self.workload.managers {
            let ask = manager
                .control(ANSWER, |mut api| async move { api.list_nodes(v1::ListNodesRequest {}).await });
            if let CallOutcome::Answer(listed) = self.runtime.block_on(ask) {
                return Ok(listed.nodes);
            }
        }
        bail!("no manager lists the nodes")
    }

    /// Corrects the role or record of a node, and says what was wrong.
    fn correct(&self, node: &v1::Node, spare: &str) -> Option<String> {
        let is_manager = node.manager.is_some();
        let (name, id) = (&node.hostname, &node.id);
        if *name == self.spare.name && id != spare {
            let said = [self.set(id, v1::Role::Worker), self.remove(id)];
            return Some(format!("{name} is still listed under its former id {id}: {said:?}"));
        }
        let managers = &self.world.hosts()[..self.workload.managers.len()];
        let wanted = match managers.iter().any(|host| host.name == *name) {
            true => v1::Role::Manager,
            false => v1::Role::Worker,
        };
        if node.role() != wanted {
            let said = self.set(id, wanted);
            return Some(format!("{name} should be a {}: {said}", wanted.as_str_name()));
        }
        let should_be_manager = wanted == v1::Role::Manager;
        (is_manager != should_be_manager)
            .then(|| format!("{name} is {} a manager", if should_be_manager { "not yet" } else { "still" }))
    }
}

/// `None` means that another manager can be asked.
fn to_reply<T>(outcome: CallOutcome<T>) -> Option<Reply> {
    match outcome {
        CallOutcome::Answer(_) => Some(Reply::Done),
        CallOutcome::Refused(status) => Some(Reply::Refused(status.message().to_owned())),
        CallOutcome::NotAccepted | CallOutcome::Unknown => None,
    }
}

fn request_id() -> String {
    let id: swarm_model::RequestId = Rng::new(swarm_os::now_ns()).id();
    id.to_string()
}
