//! The Recovery service: serves requests from other managers. This works without a quorum.

use crate::access::{CallOrigin, Denied, Method};
use crate::peers::{addresses, epochs, stays_manager, survey};
use crate::rpc::ManagerContext;
use crate::rpc::acknowledgements::{self, ACKNOWLEDGE_WITHIN};
use crate::rpc::node_requests::{self, AskFailed};
use std::sync::Arc;
use std::time::Instant;
use swarm_proto::v1::recovery_server::Recovery;
use swarm_proto::{parse, parse_all, required, v1};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct RecoveryService {
    pub ctx: Arc<ManagerContext>,
}

#[tonic::async_trait]
impl Recovery for RecoveryService {
    async fn survey(
        &self,
        request: Request<v1::SurveyRequest>,
    ) -> Result<Response<v1::SurveyResponse>, Status> {
        let caller = CallOrigin::of(&request)?.connection;
        match self.ctx.access.authorise_without_quorum(Method::Survey, &caller).await {
            Ok(()) => {}
            // A caller from another epoch may not be on record here, but must learn of this manager's epoch.
            Err(Denied::NotMember { .. })
                if request.get_ref().epoch != epochs::lineage(&self.ctx.peers).epoch.as_u64() =>
            {
                return Ok(Response::new(epochs_only(survey::own_survey(&self.ctx.peers))));
            }
            Err(denied) => return Err(denied.into()),
        }
        let Some(node) = caller.node() else {
            return Ok(Response::new(survey::own_survey(&self.ctx.peers)));
        };
        let misses_caller = {
            let (mut book, now) = (self.ctx.peers.links.book(), Instant::now());
            book.note_call(node, now);
            book.has_wrong_address(node, now)
        };
        let caller_log = match request.get_ref().raft_id {
            0 => Vec::new(),
            id => {
                let is_wanted = self.ctx.replica.read(|state| stays_manager(&node.to_string(), state));
                self.ctx.raft.report_on(id, is_wanted)
            }
        };
        Ok(Response::new(v1::SurveyResponse {
            caller: addresses::known_address(&self.ctx.peers, node),
            misses_caller,
            caller_log,
            ..survey::own_survey(&self.ctx.peers)
        }))
    }

    async fn pass_question(
        &self,
        request: Request<v1::PassQuestionRequest>,
    ) -> Result<Response<v1::PassQuestionResponse>, Status> {
        self.ctx.access.authorise_by_records(Method::PassQuestion, &request)?;
        let v1::PassQuestionRequest { node, question } = request.into_inner();
        let node = parse("node", &node, "an id: 25 characters of 0-9a-z")?;
        let result = node_requests::ask_for_manager(&self.ctx, node, required("question", question)?).await;
        let answer = match result {
            Ok(kind) => v1::Answer::new(0, Ok(kind)),
            // The node's own error is part of the response. Other errors mean that there is no response.
            Err(AskFailed::Refused(status)) => v1::Answer::new(0, Err(status)),
            Err(failed) => return Err(failed.into()),
        };
        Ok(Response::new(v1::PassQuestionResponse { answer: Some(answer) }))
    }

    async fn collect_findings(
        &self,
        request: Request<v1::CollectFindingsRequest>,
    ) -> Result<Response<v1::CollectFindingsResponse>, Status> {
        self.ctx.access.authorise_by_records(Method::CollectFindings, &request)?;
        Ok(Response::new(self.ctx.findings.collected(request.get_ref().seen).await))
    }

    async fn await_programmed(
        &self,
        request: Request<v1::AwaitProgrammedRequest>,
    ) -> Result<Response<v1::AwaitProgrammedResponse>, Status> {
        self.ctx.access.authorise_by_records(Method::AwaitProgrammed, &request)?;
        let v1::AwaitProgrammedRequest { revision, nodes } = request.into_inner();
        let nodes = parse_all("nodes", &nodes, "an id: 25 characters of 0-9a-z")?;
        let waited =
            timeout(ACKNOWLEDGE_WITHIN, acknowledgements::wait_here(&self.ctx, revision, &nodes)).await;
        waited.map_err(|_| Status::deadline_exceeded("a node has not acknowledged its assignment"))??;
        Ok(Response::new(v1::AwaitProgrammedResponse {}))
    }
}

/// The part of the response that is given to nodes that are not members: who responds, and the epochs.
fn epochs_only(own: v1::SurveyResponse) -> v1::SurveyResponse {
    v1::SurveyResponse {
        epoch: own.epoch,
        past: own.past,
        stayed: own.stayed,
        node: own.node,
        ..v1::SurveyResponse::default()
    }
}
