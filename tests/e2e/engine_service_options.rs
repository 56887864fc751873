//! Tests the settings of services and networks that came with recent Docker releases.

use crate::services::{container_of, form, swarm};
use anyhow::{Result, ensure};
use swarm_tests::docker::IMAGE;
use swarm_tests::{Host, Setup, eventually, scenario};

const STACK: &str = "
services:
  swap: {$COMMON, mem_limit: 64m, memswap_limit: 96m, networks: [front]}
  mount: {$COMMON, networks: [front], volumes: [{type: image, source: '$IMAGE', target: /app, image: {subpath: bin}}]}
  sysctl:
    {$COMMON, networks: {
      front: {driver_opts: {com.docker.network.endpoint.sysctls: net.ipv4.conf.IFNAME.arp_ignore=2}},
      back: {driver_opts: {com.docker.network.endpoint.sysctls: net.ipv4.conf.IFNAME.arp_ignore=3}}}}
networks:
  front: {enable_ipv6: true, ipam: {config: [{subnet: 0.0.0.0/26}, {subnet: '::/120'}]}}
  back: {}
";

/// Runs a script in the container of a service.
fn inside(host: &Host, service: &str, script: &str) -> Result<String> {
    let container = container_of(host, service, "")?;
    swarm(host, &format!("docker exec {container} sh -c '{script}'"))?.ok()
}

fn wait_for_task_error(host: &Host, service: &str, words: &str) -> Result<()> {
    eventually("the task shows its error", || {
        let tasks = swarm(host, &format!("docker service ps --no-trunc {service}"))?.ok()?;
        ensure!(tasks.contains(words), "{tasks}");
        Ok(())
    })
}

#[test]
fn recent_settings_are_applied_or_name_the_engine_that_they_need() {
    scenario(Setup::hosts(1), |w| {
        let engines = form(w, 1)?;
        let (h1, docker) = (w.host(1), engines[0].major_version()?);
        let file = w.dir().join("app.yml");
        let text = STACK.replace("$COMMON", "image: '$IMAGE', init: true, command: sleep 1000");
        std::fs::write(&file, text.replace("$IMAGE", IMAGE))?;
        h1.ctl(&format!("stack deploy --detach --resolve-image never -c {} app", file.display()))?.ok()?;

        let swap = container_of(h1, "app_swap", "")?;
        let limit = swarm(h1, &format!("docker inspect -f '{{{{.HostConfig.MemorySwap}}}}' {swap}"))?.ok()?;
        ensure!(limit == (96 << 20).to_string(), "{limit}");
        let addresses = inside(h1, "app_swap", "ip addr")?;
        ensure!(addresses.contains("/26") && addresses.contains("/120"), "{addresses}");
        if docker >= 28 {
            inside(h1, "app_mount", "test -x /app/busybox && ! touch /app/new")?;
        } else {
            wait_for_task_error(h1, "app_mount", "an image mount requires Docker 28")?;
        }
        if docker >= 27 {
            let values = inside(h1, "app_sysctl", "cat /proc/sys/net/ipv4/conf/eth*/arp_ignore")?;
            ensure!(values.contains('2') && values.contains('3'), "{values}");
        } else {
            wait_for_task_error(h1, "app_sysctl", "an interface sysctl requires Docker 27")?;
        }

        let exported = w.dir().join("exported");
        h1.ctl(&format!("stack export --from unix:///run/swarmd/docker.sock {}", exported.display()))?
            .ok()?;
        for file in [file, exported.join("app.yml")] {
            let plan =
                h1.ctl(&format!("stack deploy --dry-run --resolve-image never -c {} app", file.display()))?;
            ensure!(plan.code == 0 && !plan.to_string().contains("different settings"), "{plan}");
        }
        Ok(())
    });
}
