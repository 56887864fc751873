//! Makes a majority of the managers hold an image's blobs, so that its record can be proposed.

use super::fetch::{Fetcher, connect};
use super::transfers::{KEEP_ALIVE, reasons, spawn, unless_idle};
use crate::blobs::HOLD;
use crate::rpc::ManagerContext;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Blob, ManagerPeer, NodeId, majority};
use swarm_proto::v1;
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

/// The holds of a longer round may expire before the record is committed. Another round renews them, and has nothing left to copy.
const MAX_ROUND: Duration = Duration::from_secs(HOLD.as_secs() / 4);
const MAX_ROUNDS: usize = 5;

type Voters = BTreeMap<NodeId, SocketAddr>;

/// Returns once a majority of the current voters has all blobs, and holds them long enough for a proposal. The slower voters continue.
pub async fn replicate(
    ctx: &Arc<ManagerContext>,
    blobs: &[Blob],
    on_progress: impl Fn(v1::PushProgress) + Send + Sync,
) -> Result<(), Status> {
    for _ in 0..MAX_ROUNDS {
        let (start, asked) = (Instant::now(), voters(ctx));
        hold_on_majority(ctx, &asked, blobs, &on_progress).await?;
        if start.elapsed() < MAX_ROUND && asked == voters(ctx) {
            return Ok(());
        }
    }
    Err(Status::unavailable("the managers did not confirm their copies of the image in time"))
}

/// Fetches the blobs that this manager lacks, preferably from `caller`. The hold begins when the lease ends.
pub async fn hold_here(
    ctx: Arc<ManagerContext>,
    blobs: Vec<Blob>,
    caller: Option<NodeId>,
) -> Result<(), Status> {
    let busy = || Status::unavailable("the manager is copying too many images");
    let _hold = ctx.transfers.holds.try_acquire().map_err(|_| busy())?;
    let lease = ctx.blobs.lease();
    for blob in &blobs {
        lease.keep(blob.digest);
    }
    ctx.blobs.rescan().await;
    let mut fetcher = Fetcher::new(&ctx, caller);
    for blob in blobs {
        fetcher.fetch(&lease, blob).await?;
    }
    Ok(())
}

fn voters(ctx: &ManagerContext) -> Voters {
    let status = ctx.raft.status();
    status.voters.values().filter_map(|member| Some((member.node.parse().ok()?, member.addr))).collect()
}

async fn hold_on_majority(
    ctx: &Arc<ManagerContext>,
    voters: &Voters,
    blobs: &[Blob],
    on_progress: &(impl Fn(v1::PushProgress) + Sync),
) -> Result<(), Status> {
    let mut calls = FuturesUnordered::new();
    for (&node, &addr) in voters {
        calls.push(async move { (node, hold_on(ctx, ManagerPeer { node, addr }, blobs).await) });
    }
    let (needed, mut copies, mut failures) = (majority(voters.len()), 0, Vec::new());
    while copies < needed {
        if copies + calls.len() < needed {
            return Err(no_majority(ctx, &failures));
        }
        on_progress(v1::PushProgress { copies: copies as u32, needed_copies: needed as u32 });
        match timeout(KEEP_ALIVE, calls.next()).await {
            Ok(Some((_, Ok(())))) => copies += 1,
            Ok(Some((node, Err(failure)))) => failures.push((node, failure)),
            Ok(None) | Err(_) => {}
        }
    }
    Ok(())
}

async fn hold_on(ctx: &Arc<ManagerContext>, peer: ManagerPeer, blobs: &[Blob]) -> Result<(), Status> {
    if peer.node == ctx.peers.own_id() {
        return spawn(ctx, hold_here(ctx.clone(), blobs.to_vec(), None)).await;
    }
    let request = v1::HoldBlobsRequest { blobs: blobs.iter().map(v1::Blob::from).collect() };
    let mut client = connect(ctx, &peer).await?;
    let mut progress = unless_idle(client.hold_blobs(request)).await?.into_inner();
    while unless_idle(progress.message()).await?.is_some() {}
    Ok(())
}

fn no_majority(ctx: &ManagerContext, failures: &[(NodeId, Status)]) -> Status {
    let has = |code: &Code| failures.iter().any(|(_, failure)| failure.code() == *code);
    let code = [Code::ResourceExhausted, Code::NotFound].into_iter().find(has).unwrap_or(Code::Unavailable);
    Status::new(
        code,
        format!("cannot store the image on a majority of the managers: {}", reasons(ctx, failures)),
    )
}
