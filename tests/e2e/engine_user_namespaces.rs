//! Tests names, virtual IPs and published ports in containers of an engine with `userns-remap`. Recent kernels reject rules that rewrite
//! packets in their network namespaces.

use crate::services::{all_run, swarm};
use anyhow::{Result, ensure};
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::ensure_healthy;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Setup, World, eventually, scenario};

/// Resolves the service's name and connects to the address. The image's `nc` cannot resolve names itself.
const CALL_WEB: &str = "ip=$(nslookup -type=a web | busybox awk '/^Address/ { found = $2 } END { print found }'); \
    printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 3 $ip 80";

fn start_remapped_engine(w: &World) -> Result<Engine<'_>> {
    let host = w.host(1);
    let engine = Engine::start_on(host, w.dir())?;
    engine.stop()?;
    // The remapped root must be able to reach the engine's directory.
    host.sh(&format!(
        "set -e; chmod o+x {}; echo nobody:200000:65536 >/run/subid; echo nogroup:200000:65536 >>/run/subid\n\
         mount --bind /run/subid /etc/subuid; mount --bind /run/subid /etc/subgid",
        w.dir().display()
    ))?
    .ok()?;
    engine.start(&["--userns-remap=nobody:nogroup"])?;
    engine.import_image()?;
    Ok(engine)
}

#[test]
fn remapped_container_reaches_a_service_by_name_also_after_a_restart() {
    scenario(Setup::hosts(1), |w| {
        let host = w.host(1);
        let outside = Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::NxDomain)?;
        let engine = start_remapped_engine(w)?;
        w.form(&[])?;
        host.ctl("network create --attachable back")?.ok()?;
        let web = "echo hello >/tmp/index.html; exec httpd -f -p 80 -h /tmp";
        let flags = "--detach --name web --network back -p 8080:80 --stop-grace-period 0s";
        swarm(host, &format!("docker service create {flags} {IMAGE} sh -c '{web}'"))?.ok()?;
        all_run(host, "web", 1)?;
        engine.run("asker", "--network back")?;
        let ids = engine.docker("exec asker cat /proc/self/uid_map")?.ok()?;
        ensure!(ids.contains("200000"), "the container is not remapped: {ids}");

        let call_web = || -> Result<()> {
            let response = engine.docker_args(&["exec", "asker", "sh", "-c", CALL_WEB])?.ok()?;
            ensure!(response.ends_with("hello"), "{response}");
            Ok(())
        };
        eventually("the virtual IP answers", call_web)?;
        eventually("the published port answers", || host.sh("wget -qO- -T 2 http://127.0.0.1:8080")?.ok())?;

        host.kill()?;
        host.start()?;
        eventually("the virtual IP answers after a restart", call_web)?;
        // Other names still pass the engine on their way out. The lookup fails, because the name does not exist.
        eventually("an external name is forwarded", || {
            engine.docker("exec asker nslookup -type=a www.example")?;
            let asked = outside.asked();
            ensure!(asked.iter().any(|name| name.contains("www.example")), "{asked:?}");
            Ok(())
        })?;
        eventually("everything is healthy", || ensure_healthy(host))
    });
}
