//! Managers ignore messages of removed managers and unconfirmed reports about others.

use crate::harness::{Host, admit};
use crate::poll::until;
use std::net::SocketAddr;
use swarm_identity::{Credentials, Dialler, Limits, Listener, Served};
use swarm_manager::{followed, last_known_address};
use swarm_model::{Lineage, NodeId, Role};
use swarm_proto::ManagerAddress;
use swarm_proto::v1;
use swarm_proto::v1::membership_client::MembershipClient;
use swarm_proto::v1::recovery_client::RecoveryClient;
use swarm_proto::v1::recovery_server::{Recovery, RecoveryServer};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

async fn channel(credentials: &Credentials, to: &Host) -> Channel {
    Dialler::new(credentials.clone()).to_manager(&to.addr.to_string()).await.unwrap()
}

async fn greet(credentials: &Credentials, to: &Host, greeting: v1::Greeting) -> Result<v1::Greeting, Status> {
    let answer = MembershipClient::new(channel(credentials, to).await).greet(greeting).await;
    answer.map(tonic::Response::into_inner)
}

async fn survey(credentials: &Credentials, to: &Host, epoch: u64) -> Result<v1::SurveyResponse, Status> {
    let answer = RecoveryClient::new(channel(credentials, to).await)
        .survey(v1::SurveyRequest { epoch, raft_id: 0 })
        .await;
    answer.map(tonic::Response::into_inner)
}

/// A false greeting. It claims that the cluster continued in a later epoch, and gives a wrong address for the other
/// managers.
fn false_greeting(of: &Host, others: &[&Host]) -> v1::Greeting {
    let later = Lineage::default().after_recovery(7);
    let nowhere = |node: &&Host| ManagerAddress {
        node: node.node().to_string(),
        addr: "127.0.0.1:9".to_owned(),
        moves: u64::MAX,
    };
    v1::Greeting {
        epoch: later.epoch.as_u64(),
        past: swarm_proto::past(&later),
        own: Some(ManagerAddress { node: String::new(), addr: of.addr.to_string(), moves: 1 }),
        life: 1,
        others: others.iter().map(nowhere).collect(),
    }
}

fn assert_epoch_unchanged(host: &Host) {
    assert_eq!(host.manager.lineage(), Lineage::default());
    assert_eq!(followed(&host.dir().join("raft")), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_of_a_removed_manager_is_useless() {
    let host = Host::first().await;
    let identity = admit(host.addr, &host.token(Role::Manager).await, "m2").await.unwrap();
    let removed = Credentials::new(identity).unwrap();
    let demote = v1::UpdateNodeRequest {
        reference: "m2".to_owned(),
        role: v1::Role::Worker.into(),
        ..v1::UpdateNodeRequest::default()
    };
    host.control().await.update_node(demote).await.unwrap();
    let remove = v1::RemoveNodeRequest { reference: "m2".to_owned(), force: true, ..Default::default() };
    host.control().await.remove_node(remove).await.unwrap();
    let refused = greet(&removed, &host, false_greeting(&host, &[])).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert!(refused.message().contains("not a member"), "{}", refused.message());
    assert_eq!(survey(&removed, &host, 0).await.unwrap_err().code(), Code::PermissionDenied);
    // A manager from before a restore learns who responds and which epoch to follow, and nothing else.
    let told = survey(&removed, &host, Lineage::default().after_recovery(9).epoch.as_u64()).await.unwrap();
    let node = host.node().to_string();
    assert_eq!(told, v1::SurveyResponse { node, ..v1::SurveyResponse::default() });
    assert_epoch_unchanged(&host);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reported_epochs_and_addresses_need_confirmation() {
    let first = Host::first().await;
    let second = Host::joined(&first, "n2").await;
    let third = Host::joined(&second, "n3").await;
    for _ in 0..3 {
        // The sender is a manager on record. But when its real process is asked, it does not confirm what the greeting
        // says.
        let _ = greet(&third.credentials, &second, false_greeting(&third, &[&first])).await;
    }
    assert_epoch_unchanged(&second);
    let found = survey(&first.credentials, &second, 0).await.unwrap().caller.unwrap();
    assert_eq!(found.addr, first.addr.to_string());
    assert!(found.moves < u64::MAX, "{found:?}");
    // The same after a restart, when a manager would follow a later epoch.
    let second = second.crash().restart().await;
    let _ = greet(&third.credentials, &second, false_greeting(&third, &[&first])).await;
    until("the restarted manager accepts writes", async || second.create_network("after").await.ok()).await;
    assert_epoch_unchanged(&second);
}

/// Responds to surveys. Claims to be `node`, and that the caller's last known address is `found`.
struct FalseAnswers {
    node: NodeId,
    found: SocketAddr,
}

#[tonic::async_trait]
impl Recovery for FalseAnswers {
    async fn survey(
        &self,
        _request: Request<v1::SurveyRequest>,
    ) -> Result<Response<v1::SurveyResponse>, Status> {
        let caller = ManagerAddress { node: String::new(), addr: self.found.to_string(), moves: 99 };
        Ok(Response::new(v1::SurveyResponse {
            node: self.node.to_string(),
            caller: Some(caller),
            ..v1::SurveyResponse::default()
        }))
    }

    async fn pass_question(
        &self,
        _request: Request<v1::PassQuestionRequest>,
    ) -> Result<Response<v1::PassQuestionResponse>, Status> {
        Err(Status::unimplemented("only surveys are answered"))
    }

    async fn await_programmed(
        &self,
        _request: Request<v1::AwaitProgrammedRequest>,
    ) -> Result<Response<v1::AwaitProgrammedResponse>, Status> {
        Err(Status::unimplemented("only surveys are answered"))
    }

    async fn collect_findings(
        &self,
        _request: Request<v1::CollectFindingsRequest>,
    ) -> Result<Response<v1::CollectFindingsResponse>, Status> {
        Err(Status::unimplemented("only surveys are answered"))
    }
}

async fn serve_false_answers(answers: FalseAnswers, credentials: &Credentials) -> SocketAddr {
    let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
    let listener = Listener::bind(anywhere, credentials.clone(), Limits::default()).await.unwrap();
    let addr = listener.local_addr();
    let routes = Routes::new(RecoveryServer::new(answers));
    let served = Served { members: routes.clone(), unauthenticated: routes };
    tokio::spawn(swarm_identity::serve(listener, served, CancellationToken::new()));
    addr
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_listed_managers_report_the_last_known_address() {
    let host = Host::first().await;
    let me = Dialler::new(host.credentials.clone());
    let identity = admit(host.addr, &host.token(Role::Manager).await, "m2").await.unwrap();
    let removed = Credentials::new(identity).unwrap();
    let found: SocketAddr = "127.0.0.1:9".parse().unwrap();
    let (itself, host_id) = (removed.peer().node, host.node());
    let as_itself = serve_false_answers(FalseAnswers { node: itself, found }, &removed).await.to_string();
    let as_another = serve_false_answers(FalseAnswers { node: host_id, found }, &removed).await.to_string();
    let asked = [as_itself, as_another];
    assert_eq!(
        last_known_address(&me, &asked, &[host_id].into(), swarm_manager::Timing::DEFAULT).await,
        None
    );
    // A node in the list is believed.
    assert_eq!(
        last_known_address(&me, &asked, &[itself].into(), swarm_manager::Timing::DEFAULT).await.unwrap().addr,
        found
    );
}
