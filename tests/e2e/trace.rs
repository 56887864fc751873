//! Tests `swarmctl trace`: each fault is put into a running cluster, and the first step that fails names its cause and its fix.

use crate::code;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::Path;
use swarm_tests::capture::nft;
use swarm_tests::sandbox::all_ping;
use swarm_tests::service::Service;
use swarm_tests::space::Space;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Sandbox, Setup, World, eventually, scenario, view};

/// Runs `trace` and checks that its exit code agrees with its result.
fn trace(host: &Host, words: &str) -> Result<Value> {
    let output = host.ctl(&format!("trace --format json {words}"))?;
    let shown = output.to_string();
    let trace = view::object(&output.stdout).with_context(|| shown.clone())?;
    let expected = if trace["Passed"] == true { 0 } else { code::FAILED };
    ensure!(output.code == expected, "{shown}");
    Ok(trace)
}

fn steps(trace: &Value) -> Vec<&str> {
    let steps = trace["Steps"].as_array().into_iter().flatten();
    steps.filter_map(|step| step["Name"].as_str()).collect()
}

/// Traces until every step passes, and returns the trace.
fn wait_until_passed(host: &Host, words: &str) -> Result<Value> {
    eventually(&format!("`trace {words}` passes"), || {
        let trace = trace(host, words)?;
        ensure!(trace["Passed"] == true, "{trace:#}");
        Ok(trace)
    })
}

/// Traces until this step is the first one that fails. Its result, cause and fix must contain `facts`.
fn wait_until_failed_at(host: &Host, words: &str, step: &str, facts: &[&str]) -> Result<()> {
    wait_until_failed_at_one_of(host, words, &[step], facts)
}

fn wait_until_failed_at_one_of(host: &Host, words: &str, steps: &[&str], facts: &[&str]) -> Result<()> {
    eventually(&format!("`trace {words}` fails at {steps:?}"), || {
        let trace = trace(host, words)?;
        let last = trace["Steps"].as_array().and_then(|steps| steps.last()).context("no steps")?;
        ensure!(steps.iter().any(|step| last["Name"] == *step) && last["Passed"] == false, "{trace:#}");
        let told = ["Result", "Cause", "Cure"].map(|key| last[key].as_str().unwrap_or_default());
        ensure!(told.iter().all(|text| !text.is_empty()), "{trace:#}");
        match facts.iter().find(|fact| !told.join("\n").contains(*fact)) {
            Some(fact) => anyhow::bail!("{fact:?} is not named: {trace:#}"),
            None => Ok(()),
        }
    })
}

/// Like [`wait_until_failed_at`]. Then types the fix on its host, and waits until every step passes.
fn wait_until_fixed(
    from: &Host,
    words: &str,
    (step, facts): (&str, &[&str]),
    (host, fix): (&Host, &str),
) -> Result<()> {
    wait_until_failed_at(from, words, step, &[facts, &[fix]].concat())?;
    let (_, command) = fix.split_once(": ").context("the cure names no host")?;
    host.sh(command)?.ok()?;
    wait_until_passed(from, words).map(drop)
}

/// Two hosts with the sandbox `a` on the first and `b` on the second.
fn with_two_hosts(options: &str, play: impl FnOnce(&World, &Sandbox<'_>, &Sandbox<'_>) -> Result<()>) {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        w.host(1).ctl(&format!("network create --attachable {options} my_net"))?.ok()?;
        let (a, b) = (w.host(1).run("a", "--network my_net")?, w.host(2).run("b", "--network my_net")?);
        all_ping(&[&a, &b])?;
        play(w, &a, &b)
    });
}

/// Drops packets on the wire between the hosts while `play` runs.
fn with_dropped(w: &World, packets: &str, play: impl FnOnce() -> Result<()>) -> Result<()> {
    let wire = w.wire.net();
    nft(
        &wire,
        "add table bridge fault; add chain bridge fault drops { type filter hook forward priority 0; }",
    )?;
    nft(&wire, &format!("add rule bridge fault drops {packets} drop"))?;
    play()?;
    nft(&wire, "delete table bridge fault").map(drop)
}

/// Listens on a TCP port until the result is dropped. A program that another test starts at this moment can hold a dropped listener for an
/// instant.
fn listen(net: &Path, at: impl Into<IpAddr>, port: u16) -> Result<TcpListener> {
    let at = SocketAddr::new(at.into(), port);
    eventually("the port is free", || Space::in_net(net, move || Ok(TcpListener::bind(at)?)))
}

#[test]
fn trace_follows_packets_between_two_hosts() {
    with_two_hosts("--ipv6", |w, a, b| {
        let (h1, h2) = (w.host(1), w.host(2));
        let way =
            ["route", "source check", "forwarding", "leaves", "arrives", "guard", "delivered", "answered"];
        let end = ["size", "round trip"];
        let named = wait_until_passed(h1, "a b")?;
        ensure!(steps(&named) == [&["name"][..], &way, &end].concat(), "{named:#}");
        for fact in
            [b.ip()?.to_string(), "h2".into(), "10.88.0.1".into(), "UDP 4789".into(), "1450 bytes".into()]
        {
            ensure!(named.to_string().contains(&fact), "{fact} is not named: {named:#}");
        }
        for address in [b.ip()?, b.ip6()?] {
            let traced = wait_until_passed(h1, &format!("a {address}"))?;
            ensure!(steps(&traced) == [&way[..], &end].concat(), "{traced:#}");
        }
        let _service = Service::begin(&b.net(), 80, "b")?;
        for port in ["b:80", "b:80/udp"] {
            let traced = wait_until_passed(h1, &format!("a {port}"))?;
            ensure!(steps(&traced) == [&["name"][..], &way, &["port"], &end].concat(), "{traced:#}");
        }
        // A manager finds a sandbox of another host. A worker follows packets to another host too.
        let far = wait_until_passed(h1, "b a")?;
        ensure!(steps(&far).contains(&"arrives"), "{far:#}");
        ensure!(steps(&wait_until_passed(h2, "b a")?).contains(&"arrives"));
        h2.ctl(&format!("trace {} b", a.id))?.refused_naming(&[code::NOT_FOUND], &["not on this host"])?;
        let c = h1.attach("c", "--network my_net")?;
        let near = wait_until_passed(h1, "a c")?;
        ensure!(!steps(&near).contains(&"leaves"), "{near:#}");
        let shown = h1.ctl("trace c a")?.ok()?;
        ensure!(shown.lines().all(|line| line.starts_with("ok ")), "{shown}");
        c.remove()?;
        let left =
            h1.sh("nft list tables; nsenter --net=/proc/$(pgrep -xo sleep)/ns/net nft list tables")?.ok()?;
        ensure!(!left.contains("swarmd-trace"), "{left}");
        // A name means the sandbox of that name, also if the id of one on this host begins with it.
        let beginning = a.id.get(..2).context("an id")?;
        h2.run(beginning, "--network my_net")?;
        let named = wait_until_passed(h1, &format!("{beginning} a"))?;
        ensure!(steps(&named).contains(&"leaves"), "{named:#}");
        Ok(())
    });
}

#[test]
fn trace_names_what_is_lost_between_hosts() {
    with_two_hosts("", |w, _, b| {
        let (h1, h2) = (w.host(1), w.host(2));
        wait_until_failed_at(h1, "a nobody", "name", &["nobody", "my_net", "network inspect"])?;
        let subnet = b.ip()?.to_string();
        let subnet = subnet.rsplit_once('.').context("an IPv4 address")?.0;
        wait_until_failed_at(
            h1,
            &format!("a {subnet}.250"),
            "forwarding",
            &["no endpoint has it", "network inspect"],
        )?;
        with_dropped(w, "ip saddr 10.88.0.1 udp dport 4789", || {
            wait_until_failed_at(
                h1,
                "a b",
                "arrives",
                &["UDP 4789 from 10.88.0.1 to 10.88.0.2", "allow UDP 4789", "h2"],
            )
        })?;
        with_dropped(w, "ip saddr 10.88.0.2 udp dport 4789", || {
            wait_until_failed_at(
                h1,
                "a b",
                "answered",
                &["b replies", "UDP 4789 from 10.88.0.2 to 10.88.0.1"],
            )
        })?;
        with_dropped(w, "udp dport 4789 ip length > 1400", || {
            wait_until_failed_at(
                h1,
                "a b",
                "size",
                &["packets over 1400 bytes", "on h1: ip link set dev eth0 mtu 1400"],
            )
        })?;
        h2.sh("iptables -A INPUT -p udp --dport 4789 -j DROP")?.ok()?;
        let hosts = "{ 10.88.0.1, 10.88.0.2 }";
        let accept = format!("ip saddr {hosts} ip daddr {hosts} udp dport 4789 accept");
        let fix = &format!("on h2: nft insert rule ip filter INPUT {accept}");
        wait_until_fixed(h1, "a b", ("guard", &["firewall of h2", "chain INPUT"]), (h2, fix))?;
        // Chains of the family netdev drop packets before all others.
        let early = "type filter hook ingress device eth0 priority 0;";
        h2.sh(&format!("nft 'add table netdev own; add chain netdev own early {{ {early} }}; add rule netdev own early udp dport 4789 drop'"))?.ok()?;
        let fix = &format!("on h2: nft insert rule netdev own early {accept}");
        wait_until_fixed(h1, "a b", ("guard", &["firewall of h2", "table netdev own"]), (h2, fix))?;
        // Every size is lost now and then, so the MTU must not be blamed.
        let half = "type filter hook input priority 0;";
        h2.sh(&format!("nft 'add table inet half; add chain inet half drops {{ {half} }}; add rule inet half drops udp dport 4789 numgen random mod 2 == 0 drop'"))?.ok()?;
        let fix = &format!("on h2: nft insert rule inet half drops {accept}");
        let lost = ["packets were lost between h1 and h2, regardless of size", "numgen random mod 2"];
        wait_until_fixed(h1, "a b", ("size", &lost), (h2, fix))?;

        h1.ctl("node update --availability drain h2")?.ok()?;
        wait_until_passed(h1, "a b")?;
        let address = b.ip()?;
        h2.sh("ip link set eth0 down")?.ok()?;
        // Packets leave h1 until its kernel notices that h2 does not answer ARP requests, which can take 45 seconds.
        wait_until_failed_at_one_of(
            h1,
            &format!("a {address}"),
            &["leaves", "arrives"],
            &["10.88.0.2", "on h2: swarmctl doctor"],
        )
    });
}

#[test]
fn trace_names_what_is_wrong_in_the_other_sandbox() {
    with_two_hosts("", |w, a, b| {
        let h1 = w.host(1);
        let target = b.ip()?;
        a.sh(&format!("ip neigh replace {target} lladdr 02:00:00:00:00:77 dev eth0 nud permanent"))?.ok()?;
        let fix = format!("ip neigh del {target} dev eth0");
        let facts = ["inside a", "02:00:00:00:00:77", "on h1: nsenter", &fix];
        wait_until_failed_at(h1, "a b", "forwarding", &facts)?;
        a.sh(&fix)?.ok()?;
        wait_until_passed(h1, "a b")?;
        wait_until_failed_at(
            h1,
            "a b:80",
            "port",
            &["80/tcp is refused", "no program in b listens", "ss -lntup"],
        )?;
        wait_until_failed_at(h1, "a b:80/udp", "port", &["80/udp is refused", "no program in b listens"])?;
        let inner = listen(&b.net(), Ipv4Addr::LOCALHOST, 80)?;
        wait_until_failed_at(h1, "a b:80", "port", &["127.0.0.1 only", "0.0.0.0"])?;
        drop(inner);
        // Sockets at `::` take only IPv6 from now on, unless their program says otherwise.
        Space::in_net(&b.net(), || Ok(std::fs::write("/proc/sys/net/ipv6/bindv6only", "1")?))?;
        let six = listen(&b.net(), Ipv6Addr::UNSPECIFIED, 80)?;
        wait_until_failed_at(h1, "a b:80", "port", &["listens on IPv6 only", "listen on 0.0.0.0 too"])?;
        drop(six);
        let _listener = listen(&b.net(), Ipv4Addr::UNSPECIFIED, 80)?;
        wait_until_passed(h1, "a b:80")?;
        let rules = "add table inet own; add chain inet own inwards { type filter hook input priority 0; }";
        nft(&b.net(), rules)?;
        nft(&b.net(), "add rule inet own inwards tcp dport 80 drop")?;
        wait_until_failed_at(
            h1,
            "a b:80",
            "port",
            &["filtered", "tcp dport 80 drop", "inet own", "on h2: nsenter"],
        )?;
        wait_until_passed(h1, "a b")?;
        nft(&b.net(), "add rule inet own inwards icmp type echo-request drop")?;
        wait_until_failed_at(h1, "a b", "answered", &["icmp type echo-request drop", "inside b"])
    });
}

#[test]
fn trace_to_the_outside_compares_with_the_host() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let h1 = w.host(1);
        h1.ctl("network create --attachable my_net")?.ok()?;
        h1.ctl("network create --attachable --internal inner")?.ok()?;
        h1.run("a", "--network my_net")?;
        h1.run("closed", "--network inner")?;
        w.host(2).run("b", "--network inner")?;
        let out = wait_until_passed(h1, &format!("a {OUTSIDE}"))?;
        ensure!(
            steps(&out) == ["route", "source check", "leaves", "answered", "size", "round trip"],
            "{out:#}"
        );
        ensure!(out.to_string().contains("via eth0, from 10.88.0.1"), "{out:#}");
        let _service = Service::begin(&w.wire.net(), 8080, "outside")?;
        wait_until_passed(h1, &format!("a {OUTSIDE}:8080"))?;
        wait_until_failed_at(
            h1,
            &format!("a {OUTSIDE}:8081"),
            "port",
            &["refused", "no program at 10.88.0.253"],
        )?;
        wait_until_failed_at(h1, "a 10.88.0.99", "answered", &["h1 itself gets no reply either"])?;
        wait_until_failed_at(h1, &format!("closed {OUTSIDE}"), "route", &["internal", "network connect"])?;
        // The name belongs to a network that the sandbox is not on.
        wait_until_failed_at(
            h1,
            "a b",
            "name",
            &["b is on the network inner, and a is not", "swarmctl network connect inner a"],
        )?;
        // What a sandbox sends to itself passes no router.
        let own = wait_until_passed(h1, "a localhost")?;
        ensure!(steps(&own) == ["name", "route"], "{own:#}");
        h1.sh("sysctl -w net.ipv4.conf.eth0.forwarding=0")?.ok()?;
        let fix = "on h1: sysctl -w net.ipv4.conf.eth0.forwarding=1";
        wait_until_failed_at(h1, &format!("a {OUTSIDE}"), "answered", &["Forwarding is off", fix])?;
        h1.sh(fix.trim_start_matches("on h1: "))?.ok()?;
        let policy = "type filter hook forward priority 5; policy drop;";
        h1.sh(&format!("nft 'add table ip own; add chain ip own forward {{ {policy} }}'"))?.ok()?;
        let fix = "nft insert rule ip own forward iifname swarm_gwbridge accept && nft insert rule ip own forward \
                    oifname swarm_gwbridge accept";
        wait_until_failed_at(h1, &format!("a {OUTSIDE}"), "leaves", &["policy of chain forward", fix])?;
        h1.sh(fix)?.ok()?;
        wait_until_passed(h1, &format!("a {OUTSIDE}"))?;
        let rules =
            "nft 'add table inet mine; add chain inet mine onward { type filter hook forward priority 5; }'";
        h1.sh(&format!("{rules} && nft add rule inet mine onward ip daddr {OUTSIDE} drop"))?.ok()?;
        wait_until_failed_at(
            h1,
            &format!("a {OUTSIDE}"),
            "leaves",
            &["inet mine", "ip daddr 10.88.0.253 drop", "on h1: nft insert"],
        )
    });
}

#[test]
fn trace_follows_services_to_one_of_their_endpoints() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable --vip my_net")?.ok()?;
        h1.run("a", "--network my_net")?;
        let db = h2.run("db1", "--network my_net --alias db -p 8080:80")?;
        let traced = wait_until_passed(h1, "a db")?;
        ensure!(traced.to_string().contains("this connection goes to db1"), "{traced:#}");
        ensure!(steps(&traced)[..3] == ["name", "virtual address", "route"], "{traced:#}");
        wait_until_failed_at(h1, "a db:80", "port", &["no program in db1 listens"])?;

        wait_until_failed_at(h1, "--from-outside h1:8080", "port", &["80/tcp is refused", "listens"])?;
        let _service = Service::begin(&db.net(), 80, "db1")?;
        let mesh = wait_until_passed(h1, "--from-outside h1:8080")?;
        ensure!(
            mesh.to_string().contains("through the routing mesh of h1") && steps(&mesh).contains(&"arrives"),
            "{mesh:#}"
        );
        let direct = wait_until_passed(h1, "--from-outside 10.88.0.2:8080")?;
        ensure!(steps(&direct) == ["published", "reached", "passed on", "port"], "{direct:#}");
        let own = wait_until_passed(h2, "--from-outside 10.88.0.2:8080")?;
        ensure!(own.to_string().contains("h2 receives the connection from itself"), "{own:#}");
        wait_until_failed_at(
            h1,
            "--from-outside h2:8081",
            "published",
            &["nothing publishes 8081/tcp", "--publish"],
        )?;
        with_dropped(w, "ip daddr 10.88.0.2 tcp dport 8080", || {
            wait_until_failed_at(
                h1,
                "--from-outside h2:8080",
                "reached",
                &["no packet arrives at h2", "allow 8080/tcp"],
            )
        })?;
        h1.ctl("trace --from-outside h9:80")?.refused_naming(&[code::NOT_FOUND], &["h9"])?;
        h1.ctl("trace --from-outside h1")?.refused(&[code::USAGE])?;
        h1.ctl("trace a")?.refused(&[code::USAGE]).map(drop)
    });
}
