//! The daemon stops or is killed, and starts again: running sandboxes are kept untouched, and unfinished ones are removed.

use super::world::{Attached, Host, Inside, create, on_a_host, shell, until};
use std::path::Path;
use std::time::Duration;
use swarm_model::Purpose;
use swarm_netns::NetNs;
use swarm_proto::v1;

#[test]
fn running_sandboxes_are_kept_untouched_without_a_manager() {
    on_a_host(|host| async move {
        let Attached { manager, worker, ns, .. } = host.attach_one().await;
        let before = worker.get("a", Purpose::Show).unwrap();
        let pending = worker.run(create("web", &["net"])).await.unwrap();
        let mut command = Inside::start(pending.sandbox());
        let web = pending.started(command.pid()).await.unwrap();
        // Compare index, name and address only: the state follows the carrier a moment later.
        let look = "ip -o link | awk '{print $1, $2, $(NF-2), $NF}'; ip -o addr; ip route";
        let links = ns.run(|| shell(look)).unwrap();
        worker.shutdown().await;
        manager.kill();

        let worker = host.worker(&[&manager]).await;
        assert_eq!(worker.get("a", Purpose::Show).unwrap(), before);
        assert_eq!(worker.get("web", Purpose::Show).unwrap(), web);
        until("the kernel was checked", || *worker.host.cluster.report.programmed.borrow() > 0).await;
        assert_eq!(worker.host.kernel.reconciler.counters().steps, 0);
        assert_eq!(ns.run(|| shell(look)).unwrap(), links);
        command.kill();
        until("the command's end is noticed", || worker.get("web", Purpose::Show).is_err()).await;
        assert_eq!(manager.endpoints().len(), 2, "the endpoint was released without a manager");

        let manager = manager.restart().await;
        until("the endpoint is released", || manager.endpoints().len() == 1).await;
        worker.leave().await.unwrap();
    });
}

#[test]
fn unfinished_sandbox_is_removed_at_the_next_start() {
    on_a_host(|host| async move {
        let Attached { manager, worker, ns: _ns, .. } = host.attach_one().await;
        worker.shutdown().await;
        // As if the daemon had been killed right before it answered.
        host.edit_sandboxes(|list| {
            assert!(list.contains(r#""phase":{"Running":null}"#), "{list}");
            list.replace(r#"{"Running":null}"#, r#""Creating""#)
        });

        let worker = host.worker(&[&manager]).await;
        until("nothing is left", || worker.list(true).is_empty() && manager.endpoints().is_empty()).await;
        until("no namespace name is left", || {
            host.files_in("netns").iter().all(|name| !name.starts_with("sb-"))
        })
        .await;
        worker.leave().await.unwrap();
    });
}

#[test]
fn attach_interrupted_in_the_kernel_is_finished() {
    on_a_host(|host| async move {
        let Attached { manager, worker, ns, .. } = host.attach_one().await;
        worker.shutdown().await;
        // As if the daemon had been killed after writing the addresses to disk, and before anything else.
        ns.run(|| shell("ip link del eth0")).unwrap();
        for name in host.files_in("netns").iter().filter(|name| name.starts_with("sb-")) {
            swarm_netns::remove(&host.path().join("run/netns").join(name)).unwrap();
        }
        std::fs::remove_dir_all(host.path().join("run/sandboxes")).unwrap();

        let worker = host.worker(&[&manager]).await;
        until("the interface is made again", || ns.run(|| shell("ip -o link")).unwrap().contains("eth0"))
            .await;
        let sandbox = worker.get("a", Purpose::Show).unwrap();
        assert!(std::path::Path::new(&sandbox.hosts).exists());
        assert_eq!(manager.endpoints().len(), 1);
        worker.leave().await.unwrap();
        assert!(manager.endpoints().is_empty());
    });
}

/// Restarts the host: all namespaces and everything in /run are gone, and the attached namespace is made again by its owner.
fn reboot(host: &Host, path: &Path) -> NetNs {
    for name in host.files_in("netns") {
        swarm_netns::remove(&host.path().join("run/netns").join(name)).unwrap();
    }
    std::fs::remove_dir_all(host.path().join("run")).unwrap();
    swarm_netns::remove(path).unwrap();
    host.make_netns("a").1
}

#[test]
fn host_restart_ends_commands_and_rebuilds_attached() {
    on_a_host(|host| async move {
        let Attached { manager, worker, path, ns } = host.attach_one().await;
        let pending = worker.run(create("web", &["net"])).await.unwrap();
        let mut command = Inside::start(pending.sandbox());
        pending.started(command.pid()).await.unwrap();
        worker.shutdown().await;
        command.kill();
        drop(ns);
        let ns = reboot(&host, &path);

        let worker = host.worker(&[&manager]).await;
        until("only the sandbox with a namespace is left", || {
            worker.list(true).iter().map(|s| s.name.as_str()).eq(["a"]) && manager.endpoints().len() == 1
        })
        .await;
        until("the interface is made again", || ns.run(|| shell("ip -o link")).unwrap().contains("eth0"))
            .await;
        worker.leave().await.unwrap();
    });
}

#[test]
fn restarted_host_restores_addresses_without_a_manager() {
    on_a_host(|host| async move {
        let Attached { manager, worker, path, ns } = host.attach_one().await;
        let look = r"ip -o link | sed -n 's/.* eth0.*link.\(ether [^ ]*\).*/\1/p'; \
                     ip -o -4 addr | sed -n 's/.* eth0 *\(inet [^ ]*\).*/\1/p'";
        let had = ns.run(|| shell(look)).unwrap();
        assert!(had.contains("ether") && had.contains("inet"), "{had}");
        worker.shutdown().await;
        manager.kill();
        drop(ns);
        let ns = reboot(&host, &path);

        let worker = host.worker(&[&manager]).await;
        until("the same addresses", || ns.run(|| shell(look)).unwrap() == had).await;
        assert_eq!(worker.get("a", Purpose::Show).unwrap().name, "a");
        let manager = manager.restart().await;
        until("there is a session", || manager.sessions() > 0).await;
        worker.leave().await.unwrap();
    });
}

#[test]
fn leftover_namespace_names_are_removed() {
    on_a_host(|host| async move {
        let Attached { manager, worker, ns: _ns, .. } = host.attach_one().await;
        let stray = host.path().join("run/netns/sb-000000000000");
        swarm_netns::NetNs::create(&stray).unwrap();
        worker.shutdown().await;
        let again = host.worker(&[&manager]).await;
        assert!(!stray.exists(), "the name of a namespace that belongs to no sandbox was not removed");
        assert_eq!(again.list(false).len(), 1);
        again.leave().await.unwrap();
        let gone = v1::DetachRequest { reference: "a".into(), network: String::new() };
        assert!(tokio::time::timeout(Duration::from_secs(60), again.detach(gone)).await.unwrap().is_err());
    });
}

/// The sandbox's address on the gateway bridge.
fn gateway_address(ns: &NetNs) -> String {
    ns.run(|| shell("ip -o -4 addr show | sed -n 's/.* gw0 *inet \\([^ ]*\\).*/\\1/p'")).unwrap()
}

#[test]
fn restarted_host_keeps_its_gateway_subnet() {
    on_a_host(|host| async move {
        let up = |subnet: &str| {
            let address = format!("ip addr add {subnet} dev br-shop && ip link set br-shop up");
            shell(&format!("ip link add br-shop type bridge && {address}"));
        };
        up("172.18.0.1/16");
        let Attached { manager, worker, path, ns } = host.attach_one().await;
        let had = gateway_address(&ns);
        assert!(had.starts_with("172.19."), "{had}");
        worker.shutdown().await;
        drop(ns);
        shell("ip link del br-shop && ip link del swarm_gwbridge");
        let ns = reboot(&host, &path);

        let worker = host.worker(&[&manager]).await;
        until("the same gateway address", || gateway_address(&ns) == had).await;
        // Another network gets the subnet of the gateway bridge. That network cannot change, so the bridge has to.
        up("172.19.0.1/16");
        until("another gateway address", || gateway_address(&ns).starts_with("172.18.")).await;
        worker.leave().await.unwrap();
    });
}
