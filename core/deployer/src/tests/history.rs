//! The releases, hooks and canaries of the deployer of `shop`.

use super::cluster::*;
use alloc::boxed::Box;
use swarm_state::{AdvanceHook, ChangeHistory, Command, HistoryChange, HookChange, Promote};

#[test]
fn deployer_changes_only_the_history_of_its_stack() {
    let cluster = TestCluster::new();
    let remove = |stack: &str| {
        let change = HistoryChange::Remove { number: 1 };
        Command::ChangeHistory(Box::new(ChangeHistory { stack: stack.into(), change }))
    };
    cluster.scope().admit(&cluster.state, remove("shop")).unwrap();
    for other in ["shop_a", "SHOP", "unknown"] {
        cluster.assert_denied(remove(other), "is not your stack");
    }
}

#[test]
fn deployer_promotes_only_its_services_and_advances_no_hook() {
    let cluster = TestCluster::new();
    let promote = |name: &str| Command::Promote(Promote { service: id(name), version: 1 });
    cluster.scope().admit(&cluster.state, promote("shop_web")).unwrap();
    cluster.assert_denied(promote("shop_a_web"), "not in your stack");
    let (service, if_revision) = (cluster.web().id, cluster.web().revision);
    let succeed = AdvanceHook { service, if_revision, after: None, change: HookChange::Succeed };
    cluster.assert_denied(Command::AdvanceHook(succeed), "may not make this change");
}
