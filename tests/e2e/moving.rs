//! Tests the move of a running Docker Swarm, host by host, as `docs/getting-started/from-docker-swarm.md` describes it.

use anyhow::{Result, ensure};
use std::io::Read;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::poll::pause;
use swarm_tests::space::Space;
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// The contents of the database. Each web server answers with them.
const DATA: &str = "42 orders";
const ANSWERS_WITHIN: Duration = Duration::from_millis(700);
/// The longest time in which no host may have the right answer. The tests share a busy machine; the manual has the time on an idle one.
const LONGEST_GAP: Duration = Duration::from_secs(40);

fn stack() -> String {
    let web = r#"[nc, -ll, -p, "80", -e, sh, -c, 'nc -w 1 db 5432 </dev/null']"#;
    let db = format!(
        "[sh, -c, '[ -e /data/all ] || echo {DATA} >/data/all; exec nc -ll -p 5432 -e cat /data/all']"
    );
    format!(
        "version: '3.8'\nservices:\n  web:\n    image: {IMAGE}\n    command: {web}\n    stop_grace_period: 1s\n    \
         ports: [{{target: 80, published: 8080, mode: host}}]\n    deploy: {{mode: global, endpoint_mode: dnsrr}}\n  \
         db:\n    image: {IMAGE}\n    command: {db}\n    stop_grace_period: 1s\n    volumes: ['data:/data']\n    \
         deploy: {{endpoint_mode: dnsrr, placement: {{constraints: [node.hostname == h2]}}}}\nvolumes: {{data: }}\n"
    )
}

/// Asks the web server of a host.
fn ask(net: &Path, host: &Host) -> Result<String> {
    let ip: IpAddr = host.ip.parse()?;
    Space::in_net(net, move || {
        let mut stream = TcpStream::connect_timeout(&SocketAddr::new(ip, 8080), ANSWERS_WITHIN)?;
        stream.set_read_timeout(Some(ANSWERS_WITHIN))?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    })
}

/// Asks like a load balancer that tries the next host after a wrong answer. Returns the longest time without a right one.
fn longest_gap(w: &World, ended: &AtomicBool) -> Duration {
    let (net, mut last, mut longest) = (w.wire.net(), Instant::now(), Duration::ZERO);
    while !ended.load(Relaxed) {
        if w.hosts().iter().any(|host| ask(&net, host).is_ok_and(|answer| answer.trim() == DATA)) {
            longest = longest.max(last.elapsed());
            last = Instant::now();
        }
        pause(Duration::from_millis(50));
    }
    longest.max(last.elapsed())
}

#[test]
fn docker_swarm_moves_host_by_host_with_its_database() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let [h1, h2, h3] = [1, 2, 3].map(|number| w.host(number));
        let engines =
            w.hosts().iter().map(|host| Engine::start_on(host, w.dir())).collect::<Result<Vec<_>>>()?;
        // Outside of a cluster, swarmd leaves the ports to Docker.
        w.hosts().iter().try_for_each(Host::start)?;
        let [old1, old2, old3] = &engines[..] else { anyhow::bail!("three engines") };
        old1.docker("swarm init --advertise-addr 10.88.0.1")?.ok()?;
        let token = old1.docker("swarm join-token -q worker")?.ok()?;
        for (engine, ip) in [(old2, "10.88.0.2"), (old3, "10.88.0.3")] {
            engine
                .docker(&format!("swarm join --token {token} --advertise-addr {ip} 10.88.0.1:2377"))?
                .ok()?;
        }
        let (file, moved, net) = (w.dir().join("shop.yml"), w.dir().join("moved"), w.wire.net());
        std::fs::write(&file, stack())?;
        old1.docker(&format!("stack deploy --resolve-image never -c {} shop", file.display()))?.ok()?;
        let answers = |host: &Host| {
            let answer = ask(&net, host)?;
            ensure!(answer.trim() == DATA, "{answer:?}");
            Ok(())
        };
        for host in w.hosts() {
            eventually(&format!("{} serves the stack", host.name), || answers(host))?;
        }
        let ended = AtomicBool::new(false);
        let longest = std::thread::scope(|scope| {
            let gap = scope.spawn(|| longest_gap(w, &ended));
            let moving = || -> Result<()> {
                h1.ctl(&format!("stack export --from unix:///run/docker.sock {}", moved.display()))?.ok()?;

                // A host without data comes first.
                old1.docker("node update --availability drain h3")?.ok()?;
                old3.docker("swarm leave")?.ok()?;
                h3.ctl("init --advertise-addr 10.88.0.3")?.ok()?;
                let deploy =
                    format!("stack deploy -d --resolve-image never -c {}/shop.yml shop", moved.display());
                eventually("the node takes containers", || {
                    h3.ctl(&deploy)?.ok()?;
                    ensure!(!old3.docker("ps -q --filter label=com.docker.swarm.task")?.ok()?.is_empty());
                    Ok(())
                })?;

                // The database goes with its host.
                let token = h3.token("manager")?;
                for (host, engine) in [(h2, old2), (h1, old1)] {
                    engine.docker("swarm leave --force")?.ok()?;
                    let join = format!("join --token {token} --advertise-addr {} 10.88.0.3:2377", host.ip);
                    host.ctl(&join)?.ok()?;
                    eventually(&format!("{} serves the stack", host.name), || answers(host))?;
                }
                answers(h3)
            };
            let moved = moving();
            ended.store(true, Relaxed);
            let longest = gap.join().map_err(|_| anyhow::anyhow!("a thread panicked"))?;
            moved.map(|()| longest)
        })?;
        eprintln!("no host had the right answer for {} ms", longest.as_millis());
        ensure!(longest < LONGEST_GAP, "nothing answered for {longest:?}");
        h1.ctl("stack rm shop")?.ok().map(drop)
    });
}
