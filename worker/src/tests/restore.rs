//! Managers lose endpoints of this host, as after a restore from an older backup.

use super::manager::FailedCreate;
use super::world::{Attached, attach, on, on_a_host, shell, until};
use swarm_netns::NetNs;
use swarm_proto::v1;
use tonic::Status;

fn address(ns: &NetNs) -> String {
    ns.run(|| shell("ip -o -4 addr show | sed -n 's/.* eth0 *inet \\([^ ]*\\).*/\\1/p'")).unwrap()
}

#[test]
fn lost_interface_is_restored_with_its_address() {
    on_a_host(|host| async move {
        let Attached { manager, worker, ns, .. } = host.attach_one().await;
        let (path, other) = host.make_netns("other");
        worker.attach(attach("other", &path, "net")).await.unwrap();
        let had = [address(&other), address(&ns)];
        assert!(had.iter().all(|address| address.starts_with("10.0.1.")), "{had:?}");
        manager.forget_endpoints();
        until("the addresses are gone", || address(&ns).is_empty()).await;
        until("both addresses are back", || [address(&other), address(&ns)] == had).await;
        assert_eq!(manager.endpoints().len(), 2);
        worker.leave().await.unwrap();
    });
}

#[test]
fn lost_interface_that_cannot_be_restored_is_reported() {
    on_a_host(|host| async move {
        let Attached { manager, worker, ns, .. } = host.attach_one().await;
        // The worker asks twice: with the old address, and with any address.
        let refused = FailedCreate { status: Status::already_exists("the name a is taken"), creates: false };
        manager.table.lock().failures = vec![refused.clone(), refused];
        manager.forget_endpoints();
        until("the lost interface is reported", || !worker.status().lost.is_empty()).await;
        let said = worker.status().lost.concat();
        for part in ["sandbox \"a\"", "eth0", "the name a is taken", "reconnects a automatically"] {
            assert!(said.contains(part), "{part} is missing in {said}");
        }
        let disconnect = v1::DisconnectRequest { target: "a".into(), network: "net".into(), force: false };
        worker.disconnect(disconnect).await.unwrap();
        worker.connect(v1::ConnectRequest { target: "a".into(), attachment: Some(on("net")) }).await.unwrap();
        assert!(!address(&ns).is_empty());
        until("no lost interface is reported any more", || worker.status().lost.is_empty()).await;
        worker.leave().await.unwrap();
    });
}
