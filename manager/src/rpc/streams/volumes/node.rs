//! The manager's side of the requests to a node about one volume (`volumes.proto`).

use crate::rpc::ManagerContext;
use crate::rpc::streams::budget::Holder;
use crate::rpc::streams::{Opener, open_to_node};
use std::time::Duration;
use swarm_model::{NodeId, Role};
use swarm_proto::stream::{Operation, Stream, StreamReceiver, broken, unexpected_frame};
use swarm_proto::v1::{self, node_volume_request::Action};
use tokio::time::{Instant, timeout};
use tonic::Status;

/// For a disk or a client that hangs. A node that fails ends its stream much sooner.
const IDLE_LIMIT: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
pub struct NodeVolume<'a> {
    pub ctx: &'a ManagerContext,
    pub node: NodeId,
    pub name: &'a str,
}

/// An archive that is unpacked on the node's disk. The node keeps the volume locked, and discards the files if this is dropped.
pub struct StagedVolume {
    stream: Stream,
    checksum: v1::VolumeChecksum,
    pub(super) warnings: Vec<String>,
}

/// Says whether a node has a volume, and whether the volume has files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// Or the node cannot read it.
    Missing,
    Empty,
    /// Before feature level 11, nodes report this for an empty volume too.
    HasFiles,
}

impl NodeVolume<'_> {
    pub(super) async fn open(self, action: Action) -> Result<Stream, Status> {
        self.open_as(Holder::Manager, action).await
    }

    pub(super) async fn open_as(self, holder: Holder, action: Action) -> Result<Stream, Status> {
        let is_bulk = matches!(action, Action::Pack(_) | Action::Unpack(_));
        let opener =
            Opener { account: self.ctx.streams.budget.account(holder), is_bulk, without_quorum: false };
        self.open_with(opener, action).await
    }

    pub(super) async fn open_with(self, opener: Opener, action: Action) -> Result<Stream, Status> {
        let is_manager = self
            .ctx
            .replica
            .read(|state| state.node(&self.node).is_some_and(|node| node.role == Role::Manager));
        let writes = matches!(action, Action::CheckTarget(_) | Action::Unpack(_));
        // All managers store the same state, so they need the same space.
        let reserve_bytes = if is_manager && writes { self.ctx.raft.disk_reserve_bytes().await } else { 0 };
        let request =
            v1::NodeVolumeRequest { name: self.name.to_owned(), action: Some(action), reserve_bytes };
        let open =
            v1::StreamOpen { operation: Some(Operation::NodeVolume(request)), ..v1::StreamOpen::default() };
        open_to_node(self.ctx, self.node, open, opener).await
    }

    pub async fn presence(self) -> Result<Presence, Status> {
        let request = v1::MeasureVolumes { names: vec![self.name.to_owned()] };
        let found: v1::VolumeSizes = receive(&mut self.open(Action::Measure(request)).await?).await?;
        Ok(match (found.sizes.is_empty(), found.empty.is_empty()) {
            (true, _) => Presence::Missing,
            (false, false) => Presence::Empty,
            (false, true) => Presence::HasFiles,
        })
    }

    pub async fn check_exists(self) -> Result<(), Status> {
        if self.presence().await? == Presence::Missing {
            Err(Status::aborted(format!("the copy of volume {:?} has disappeared", self.name)))
        } else {
            Ok(())
        }
    }

    /// Fails if this volume is empty, and the outdated copy that it would replace on `node` has files. That may be the last copy.
    pub async fn check_replaces(self, node: NodeId) -> Result<(), Status> {
        if self.presence().await? != Presence::Empty
            || (Self { node, ..self }).presence().await? != Presence::HasFiles
        {
            return Ok(());
        }
        let (name, host) = (self.name, self.ctx.replica.read(|state| state.hostname(node)));
        Err(Status::failed_precondition(format!(
            "volume {name:?} is empty, but its outdated copy on {host} has files; save them with `swarmctl volume export --outdated \
             --node {host} {name} FILE`, or delete them with `swarmctl volume rm --force --node {host} {name}`"
        )))
    }

    /// Stages this volume on another node, and verifies it there. `count` gets the length of each chunk.
    pub async fn copy_to(
        self,
        node: NodeId,
        replace: bool,
        count: impl Fn(usize) + Sync + Send,
    ) -> Result<StagedVolume, Status> {
        let mut source = self.open(Action::Pack(v1::ExportVolume::default())).await?;
        let v1::VolumeLabels { labels } = receive(&mut source).await?;
        let staged =
            Self { node, ..self }.stage(v1::UnpackVolume { replace, labels }, &mut source.rx, count).await?;
        let sent: v1::VolumeChecksum = receive(&mut source).await?;
        if sent != staged.checksum {
            return Err(Status::data_loss(format!(
                "the copy of volume {:?} has another checksum than the original; check the target's disk, and that its file \
                 system can store the same times and attributes",
                self.name
            )));
        }
        Ok(staged)
    }

    pub(super) async fn stage(
        self,
        request: v1::UnpackVolume,
        archive: &mut StreamReceiver,
        count: impl Fn(usize) + Sync + Send,
    ) -> Result<StagedVolume, Status> {
        let (began, Stream { tx, mut rx }) = (Instant::now(), self.open(Action::Unpack(request)).await?);
        let forward = async {
            while let Some(chunk) = unless_idle(archive.data()).await? {
                count(chunk.len());
                unless_idle(tx.data(chunk)).await?;
            }
            unless_idle(tx.eof()).await?;
            // The node now reads everything again.
            tokio::time::sleep(IDLE_LIMIT + began.elapsed() * 2).await;
            Err::<Option<v1::VolumeChecksum>, _>(stalled())
        };
        let checksum = tokio::select! {
            biased;
            response = rx.message() => response,
            failure = forward => failure,
        };
        let mut checksum: v1::VolumeChecksum = checksum?.ok_or_else(broken)?;
        let warnings = std::mem::take(&mut checksum.warnings);
        Ok(StagedVolume { checksum, warnings, stream: Stream { tx, rx } })
    }
}

impl StagedVolume {
    /// The caller must have confirmed with a quorum, after staging, that the volume may be replaced.
    pub async fn install(self) -> Result<(), Status> {
        proceed(self.stream).await
    }
}

pub(super) async fn proceed(stream: Stream) -> Result<(), Status> {
    stream.tx.message(&v1::Proceed {}).await?;
    await_end(stream).await
}

pub(super) async fn await_end(mut stream: Stream) -> Result<(), Status> {
    unless_idle(stream.rx.data()).await?.map_or(Ok(()), |_| Err(unexpected_frame()))
}

pub(super) async fn receive<M: prost::Message + Default>(stream: &mut Stream) -> Result<M, Status> {
    unless_idle(stream.rx.message()).await?.ok_or_else(broken)
}

pub async fn unless_idle<T>(step: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    timeout(IDLE_LIMIT, step).await.map_err(|_| stalled())?
}

fn stalled() -> Status {
    Status::failed_precondition(format!(
        "the transfer made no progress for {} minutes",
        IDLE_LIMIT.as_secs() / 60
    ))
}
