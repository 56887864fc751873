//! Tests a Docker engine while the daemon is stopped, with the standby in the daemon's place.

use anyhow::{Result, ensure};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::{Host, Setup, create_network, eventually, scenario};

/// The engine logs this when it has to wait for a plugin.
const WAITS_FOR_PLUGIN: [&str; 2] = ["Unable to connect to plugin", "Unable to locate plugin"];
const ACTIVATE: &str =
    "curl -sf -X POST --unix-socket /run/docker/plugins/swarmd.sock http://plugin/Plugin.Activate";

fn plugin_responds(host: &Host) -> Result<()> {
    eventually("the plugin responds", || host.sh(ACTIVATE)?.ok().map(drop))
}

fn unit_has_exited(host: &Host) -> Result<()> {
    eventually("the unit has exited", || host.systemctl("is-active swarmd-standby")?.fails())
}

#[test]
fn engine_does_not_wait_for_a_stopped_daemon() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let host = w.host(1);
        create_network(host, "my_net")?;
        let engine = Engine::start_on(host, w.dir())?;
        eventually("the engine has the network", || engine.docker("network inspect my_net")?.ok())?;
        engine.run("db", "--network my_net --ip 10.0.1.77 --restart always")?;
        engine.run("old", "--network my_net")?;

        host.kill()?;
        plugin_responds(host)?;
        host.sh("pgrep -x swarmd-standby")?.ok()?;
        engine.docker("rm -f old")?.ok()?;
        engine.stop()?;
        engine.start(&[])?;
        let run = engine.docker(&format!("run --rm --network my_net {IMAGE} true"))?;
        run.refused_naming(&[125], &["swarmd is not running"])?;
        let log = engine.log_end(usize::MAX);
        ensure!(!WAITS_FOR_PLUGIN.iter().any(|line| log.contains(line)), "{log}");

        host.start()?;
        eventually("db runs again, and has the only endpoint", || {
            engine.docker("exec db true")?.ok()?;
            let network = host.network("my_net")?;
            ensure!(network["Containers"].as_object().is_some_and(|all| all.len() == 1), "{network}");
            Ok(())
        })?;

        // The engine's request reaches the standby first, which redirects it to the restarted daemon.
        host.stop()?;
        plugin_responds(host)?;
        std::thread::scope(|scope| {
            let running = scope.spawn(|| engine.run("new", "--network my_net"));
            let connected = "ss -xH | grep docker-plugin";
            eventually("the engine has called the standby", || host.sh(connected)?.ok())?;
            host.start()?;
            running.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    });
}

/// No engine runs here, so the test writes the file that says that the engine has cluster networks.
#[test]
fn systemd_starts_the_standby_after_a_stop_or_a_crash() {
    scenario(Setup::hosts(1).booted(), |w| {
        w.form(&[])?;
        let host = w.host(1);
        host.sh("touch /var/lib/swarmd/worker/engine-networks")?.ok()?;
        host.stop()?;
        plugin_responds(host)?;
        host.systemctl("is-active swarmd")?.fails()?;
        host.start()?;
        unit_has_exited(host)?;

        // While this file is damaged, the daemon cannot start again.
        host.sh("cd /var/lib/swarmd && mv node.json node.saved && echo damaged >node.json")?.ok()?;
        host.systemctl("kill -s KILL swarmd")?.ok()?;
        host.kill_standbys()?;
        eventually("the standby runs", || host.systemctl("is-active swarmd-standby")?.ok())?;
        plugin_responds(host)?;
        host.sh("cd /var/lib/swarmd && mv node.saved node.json")?.ok()?;
        unit_has_exited(host)
    });
}
