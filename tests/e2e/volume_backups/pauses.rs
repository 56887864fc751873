//! Tests that a pause is bounded, ends whatever is killed, and costs no request.

use super::{backed_up, backup_ids, deploy};
use crate::code;
use anyhow::{Context, Result, ensure};
use swarm_tests::backups::{database_container, in_database};
use swarm_tests::docker::IMAGE;
use swarm_tests::poll::{DEFAULT_LIMIT, as_soon_as};
use swarm_tests::{Host, Output, Setup, eventually, scenario};

/// Comparing this file takes long enough to act during the pause, and it needs no space.
const BUSY_FILE: &str =
    "truncate -s 3G /data/big; while sleep 0.1; do touch -c /data/big; done >/dev/null 2>&1 &";

fn stack(max_pause: &str) -> String {
    format!(
        "services:\n  db: {{image: {IMAGE}, command: httpd -f -h /etc, volumes: [data:/data], ports: ['8080:80'], \
         healthcheck: {{test: 'true', interval: 1s, retries: 2}}, deploy: {{update_config: {{monitor: 1s}}}}}}\n\
         volumes: {{data: {{x-backup: {{schedule: '0 0 29 2 *', max_pause: {max_pause}}}}}}}"
    )
}

fn await_state(host: &Host, state: &str) -> Result<()> {
    let script = format!(
        "curl -s --unix-socket /var/run/docker.sock http://docker/containers/json | grep -q '\"State\":\"{state}\"'"
    );
    as_soon_as(DEFAULT_LIMIT, &format!("the container is {state}"), || host.sh(&script)?.ok().map(drop))
}

/// Returns the output of `volume backup`.
fn during_pause(host: &Host, act: impl FnOnce() -> Result<()>) -> Result<Output> {
    std::thread::scope(|scope| {
        let backup = scope.spawn(|| host.ctl("volume backup shop_data"));
        await_state(host, "paused")?;
        act()?;
        backup.join().ok().context("the command's thread has panicked")?
    })
}

/// The host has its own PID namespace.
fn signal_guard(host: &Host, signal: &str) -> Result<()> {
    host.sh(&format!("kill -{signal} $(pgrep -x swarmd-pause)"))?.ok().map(drop)
}

mod alone {
    use super::*;

    #[test]
    fn no_failure_leaves_a_container_paused() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let _cluster = backed_up(w, &stack("10m"))?;
            let container = database_container(host)?;
            in_database(host, BUSY_FILE)?;

            during_pause(host, || host.ctl("service exec shop_db -- true")?.ok().map(drop))?.ok()?;
            during_pause(host, || host.kill())?.fails()?;
            await_state(host, "running")?;
            host.start()?;
            crate::services::all_run(host, "shop_db", 1)?;

            during_pause(host, || {
                host.freeze().and_then(|()| signal_guard(host, "KILL")).and_then(|()| host.kill())
            })?
            .fails()?;
            await_state(host, "paused")?;
            host.start()?;
            await_state(host, "running")?;

            eventually("the limit is lower", || deploy(w, &stack("2s"))?.ok())?;
            let outlast =
                || host.freeze().and_then(|()| await_state(host, "running")).and_then(|()| host.thaw());
            during_pause(host, outlast)?
                .refused_naming(&[code::FAILED], &["pause of 2s", "max_pause", "XFS", "dumps"])?;
            ensure!(backup_ids(host)?.len() == 2 && database_container(host)? == container);
            Ok(())
        });
    }

    #[test]
    fn pause_holds_requests_and_survives_a_replaced_container() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let _cluster = backed_up(w, &stack("10m"))?;
            let container = database_container(host)?;
            in_database(host, BUSY_FILE)?;
            let request = format!(
                "guard=$(pgrep -x swarmd-pause); kill -STOP $guard; (sleep 5; kill -CONT $guard) & \
                 sleep 2; curl -fsS --noproxy '*' http://{}:8080/hostname",
                host.ip
            );
            during_pause(host, || host.sh(&request)?.ok().map(drop))?.ok()?;
            ensure!(database_container(host)? == container, "the pause has made the container unhealthy");

            // The removal returns only after the thaw, because the daemon is the network's driver.
            let replace = format!(
                "docker rm -f {container} >/dev/null 2>&1 & sleep 2; \
                 cd $(docker volume inspect -f '{{{{.Mountpoint}}}}' shop_data); rm big; echo last >a"
            );
            during_pause(host, || {
                host.freeze().and_then(|()| host.sh(&replace)?.ok()).and_then(|_| host.thaw())
            })?
            .ok()?;
            host.ctl("volume restore shop_data --as drill")?.ok()?;
            ensure!(crate::volume_backups::read_volume(host, "drill", "*")? == "last");
            Ok(())
        });
    }
}
