//! Receives a whole release, tries it on a copy of the state, and commits its commands for the leader to carry out.

use super::caller_name::CallerName;
use super::certificates::retry_failed_orders;
use super::releases::required_stack;
use super::state_copy::{DEADLINE, StateCopy, limit_for};
use super::volume::{VolumeSearch, record_imports};
use crate::access::Authorized;
use crate::audit::AuditObject;
use crate::rpc::failure::{refusal, unexpected};
use crate::rpc::{ManagerContext, request_id};
use std::collections::BTreeSet;
use std::str::FromStr;
use swarm_identity::random;
use swarm_model::{DnsName, ReleaseStep, Revision, StepKind, stack_name};
use swarm_os::now_ms;
use swarm_proto::{parse, parse_all, required, v1};
use swarm_raft::MAX_COMMAND_BYTES;
use swarm_state::{
    ChangeHistory, Command, CommitRelease, HistoryChange, MAX_RELEASE_STEPS, MAX_STAGED_BYTES, NewRelease,
    NoteImport, PlanBasis, Reply, STACK_QUOTA_DIVISOR, StageSteps, StagedStep, State,
};
use tokio::time::timeout;
use tonic::{Status, Streaming};

/// The size of the steps in one entry, unless a single one is larger. The commit needs the rest for its header.
const ENTRY_BYTES: usize = MAX_COMMAND_BYTES / 4;

type Requests = Streaming<v1::CommitReleaseRequest>;

/// The caller must have waited for current records.
pub async fn commit(
    ctx: &ManagerContext,
    permit: Authorized<Requests>,
    object: &AuditObject,
    caller_name: &CallerName,
) -> Result<v1::CommitReleaseResponse, Status> {
    let (permit, mut requests) = permit.split();
    let first = timeout(DEADLINE, requests.message()).await.map_err(|_| too_slow())??;
    let header =
        required("header", first.filter(|first| first.step.is_none()).and_then(|first| first.header))?;
    let stack = required_stack(&header.stack)?;
    object.set("stack", stack);
    ctx.replica.read(|state| permit.scope().history(state, stack).map(drop)).map_err(|e| refusal(&e))?;
    let user_name = caller_name.for_history(ctx, permit.caller()).await;
    let mut commit = read_header(&header, user_name)?;
    commit.user = permit.caller().user();
    if let Some(number) = ctx.replica.read(|state| state.committed_by(stack, commit.request)) {
        return Ok(v1::CommitReleaseResponse { number, warnings: Vec::new() });
    }
    let rehearsal = Rehearsal::run(ctx, &permit, &header, &commit, requests);
    let (steps, imports) = timeout(DEADLINE, rehearsal).await.map_err(|_| too_slow())??;
    let warnings = record_imports(ctx, imports).await?;
    commit.release.removed = removed_services(&steps);
    let routes = steps.iter().filter_map(StagedStep::spec).flat_map(|spec| &spec.routes);
    let hosts = routes.map(|route| route.host.clone()).collect();
    let number = propose(ctx, &permit, stack, commit, steps).await?;
    retry_failed_orders(ctx, stack, hosts).await;
    Ok(v1::CommitReleaseResponse { number, warnings })
}

fn too_slow() -> Status {
    Status::deadline_exceeded(format!("the release was not received within {} s", DEADLINE.as_secs()))
}

/// Returns a commit without steps.
fn read_header(header: &v1::ReleaseHeader, user: String) -> Result<CommitRelease, Status> {
    let release = NewRelease {
        user,
        message: header.message.clone(),
        restores: Some(header.restores).filter(|number| *number != 0),
        changes: header.changes.clone(),
        changed: Vec::new(),
        kept: Vec::new(),
        removed: Vec::new(),
        orphans: parse_all("orphaned_services", &header.orphaned_services, "the name of a service")?,
    };
    let services = header.services.iter().map(revision_of).collect::<Result<_, _>>()?;
    let files = header.files.iter().map(revision_of).collect::<Result<_, _>>()?;
    Ok(CommitRelease {
        release,
        last_steps: StageSteps { stage: random::new_id(), after: 0, steps: Vec::new() },
        basis: PlanBasis { known_release: header.known_release, services, files },
        request: request_id(&header.request_id)?,
        user: None,
        requested_ms: now_ms().saturating_sub(header.elapsed_ms),
    })
}

fn revision_of<Id: FromStr>((id, revision): (&String, &Revision)) -> Result<(Id, Revision), Status> {
    Ok((parse("header", id, "an id")?, *revision))
}

/// A service that changes its mode is removed too, but returns.
fn removed_services(steps: &[StagedStep]) -> Vec<DnsName> {
    let deployed: BTreeSet<_> = steps.iter().filter_map(StagedStep::spec).map(|spec| &spec.name).collect();
    let removed = steps
        .iter()
        .filter(|staged| staged.step.is_removal())
        .filter_map(|staged| staged.step.name.parse().ok());
    removed.filter(|name| !deployed.contains(name)).collect()
}

/// Returns the number of the release, or 0 if none was needed.
async fn propose(
    ctx: &ManagerContext,
    permit: &Authorized<()>,
    stack: &str,
    mut commit: CommitRelease,
    steps: Vec<StagedStep>,
) -> Result<u32, Status> {
    let command = |change| {
        permit
            .clone()
            .map(|()| Command::ChangeHistory(Box::new(ChangeHistory { stack: stack.into(), change })))
    };
    for batch in batches(steps) {
        let StageSteps { stage, after, steps } = &commit.last_steps;
        let next = StageSteps { stage: *stage, after: after + steps.len(), steps: batch };
        let full = std::mem::replace(&mut commit.last_steps, next);
        if !full.steps.is_empty() {
            ctx.proposer.propose(command(HistoryChange::Stage(full)), random::new_id()).await?;
        }
    }
    match ctx
        .proposer
        .propose(command(HistoryChange::Commit(Box::new(commit))), random::new_id())
        .await?
        .reply
    {
        Reply::Release(number) => Ok(number),
        Reply::Done => Ok(0),
        other => Err(unexpected(&other)),
    }
}

/// Splits the steps among entries. The last batch is never larger than `ENTRY_BYTES`.
fn batches(steps: Vec<StagedStep>) -> Vec<Vec<StagedStep>> {
    let mut batches = Vec::new();
    let mut batch = Vec::new();
    let mut bytes = 0;
    for step in steps {
        if bytes + step.bytes() > ENTRY_BYTES {
            batches.push(std::mem::take(&mut batch));
            bytes = 0;
        }
        bytes += step.bytes();
        batch.push(step);
    }
    batches.push(batch);
    batches.extend((bytes > ENTRY_BYTES).then(Vec::new));
    batches
}

/// Turns the requests into commands, each for the state after the ones before it.
struct Rehearsal<'r> {
    ctx: &'r ManagerContext,
    stack: &'r str,
    copy: StateCopy,
    prepared: BTreeSet<String>,
    /// The volumes that were found on nodes.
    imports: Vec<NoteImport>,
}

impl<'r> Rehearsal<'r> {
    async fn run(
        ctx: &'r ManagerContext,
        permit: &Authorized<()>,
        header: &'r v1::ReleaseHeader,
        commit: &CommitRelease,
        mut requests: Requests,
    ) -> Result<(Vec<StagedStep>, Vec<NoteImport>), Status> {
        let _running = limit_for(permit.scope()).acquire().await;
        let copy = StateCopy::new(ctx, permit.scope()).await?;
        copy.state.check_basis(&header.stack, &commit.basis, commit.requested_ms).map_err(|e| refusal(&e))?;
        let mut rehearsal =
            Self { ctx, stack: &header.stack, copy, prepared: BTreeSet::new(), imports: Vec::new() };
        let limit = MAX_STAGED_BYTES / permit.scope().grants().map_or(1, |_| STACK_QUOTA_DIVISOR);
        let mut steps = Vec::new();
        let mut bytes = 0;
        while let Some(request) = requests.message().await? {
            let step = rehearsal.try_step(request).await?;
            bytes += step.bytes();
            if steps.len() == MAX_RELEASE_STEPS || bytes > limit {
                return Err(Status::resource_exhausted("the release is too large; split the stack"));
            }
            steps.push(step);
            tokio::task::yield_now().await;
        }
        if steps.len() != header.steps as usize {
            return Err(Status::invalid_argument(format!(
                "the release has {} steps instead of {}",
                steps.len(),
                header.steps
            )));
        }
        Ok((steps, rehearsal.imports))
    }

    async fn try_step(&mut self, request: v1::CommitReleaseRequest) -> Result<StagedStep, Status> {
        if request.header.is_some() || request.change.iter().any(|change| !change.new_images.is_empty()) {
            return Err(Status::invalid_argument("a step cannot have a header or new_images"));
        }
        let step = ReleaseStep::try_from(required("step", request.step)?)?;
        let depends_on = request.depends_on.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
        let command = request.change.map(|change| self.command_for(&step, change)).transpose()?;
        let mut staged = StagedStep { step, command, depends_on };
        if !is_consistent(&self.copy.state, self.stack, &staged) {
            return Err(Status::invalid_argument(format!(
                "the change of step {:.80?} does not match the step",
                staged.step.name
            )));
        }
        if let Some(command) = &mut staged.command {
            let search = VolumeSearch::for_command(&self.copy.state, &self.copy.scope, command);
            // A closing network is opened again under its ID, which the later steps then name.
            if let (Reply::Network(network), Command::CreateNetwork(create)) =
                (self.copy.apply(command.clone())?, command)
            {
                create.id = network.id;
            }
            if let Some(search) = search {
                self.note_imports(search.imports(self.ctx).await?.0);
            }
        }
        Ok(staged)
    }

    fn note_imports(&mut self, found: Vec<NoteImport>) {
        for import in found {
            if self.imports.iter().all(|known| known.name != import.name) {
                self.imports.push(import);
            }
        }
    }

    /// The step after a preparation does not run the hook again, although it may add ports to the container.
    fn command_for(&mut self, step: &ReleaseStep, change: v1::PlannedChange) -> Result<Command, Status> {
        let (mut command, _) = self.copy.to_command(change)?;
        let part = match &mut command {
            Command::CreateService(create) => &mut create.release,
            Command::UpdateService(update) => &mut update.release,
            _ => return Ok(command),
        };
        part.number = None;
        part.holds_start = step.kind == StepKind::Prepare;
        part.skips_hook = self.prepared.remove(&step.name);
        self.prepared.extend(part.holds_start.then(|| step.name.clone()));
        Ok(command)
    }
}

/// The leader judges a step by its name and its kind, so these must describe its command.
fn is_consistent(state: &State, stack: &str, staged: &StagedStep) -> bool {
    let name = staged.step.name.as_str();
    match (staged.step.kind, &staged.command) {
        (StepKind::Keep, command) => command.is_none(),
        (StepKind::Provide, Some(Command::CreateNetwork(create))) => create.spec.name.as_str() == name,
        (StepKind::Provide, Some(Command::CreateFile(create))) => create.name == name,
        (StepKind::Provide, Some(Command::UpdateFile(update))) => {
            state.file(&update.file).is_some_and(|file| file.name == name)
        }
        (StepKind::Deploy | StepKind::Prepare, _) => staged
            .spec()
            .is_some_and(|spec| spec.name.as_str() == name && stack_name(&spec.labels) == Some(stack)),
        (StepKind::Remove | StepKind::Prune, Some(Command::RemoveService { service })) => {
            state.service_of_stack(stack, name).is_some_and(|found| found.id == *service)
        }
        _ => false,
    }
}
