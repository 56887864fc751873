//! Tests published ports, the routing mesh and virtual addresses from the caller's side.

use crate::code;
use anyhow::{Result, ensure};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::service::{Call, Datagrams, Service, call, call_udp, tally};
use swarm_tests::space::Space;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Sandbox, Setup, World, eventually, scenario, view, within};

/// How many connections are made to see how they are spread over the endpoints.
const CALLS: usize = 40;

fn address_of(host: &Host, port: u16) -> Result<SocketAddr> {
    Ok(SocketAddr::new(host.ip.parse()?, port))
}

fn outside_address() -> IpAddr {
    OUTSIDE.parse().unwrap_or(IpAddr::from([0, 0, 0, 0]))
}

/// Starts a service of two sandboxes with one alias, on the first two of three hosts. Every node publishes its port 8080.
fn start_web(w: &World) -> Result<(Vec<Sandbox<'_>>, Vec<Service>)> {
    w.form(&["worker", "worker"])?;
    w.host(1).ctl("network create --attachable my_net")?.ok()?;
    let flags = "--network my_net --alias web -p 8080:80";
    let both = vec![w.host(1).run("web1", flags)?, w.host(2).run("web2", flags)?];
    let services = both.iter().map(|one| Service::begin(&one.net(), 80, &one.name)).collect::<Result<_>>()?;
    Ok((both, services))
}

/// Checks that both endpoints answer, each at least a quarter of the calls.
fn both_answer(from: &std::path::Path, to: SocketAddr) -> Result<()> {
    let told = tally(from, to, CALLS)?;
    let least = told.values().min().copied().unwrap_or_default();
    ensure!(told.len() == 2 && least >= CALLS / 4, "{to} was answered by {told:?}");
    Ok(())
}

/// Checks that neither rules for published ports nor a router are left on the host.
fn nothing_is_published(host: &Host) -> Result<()> {
    let tables = host.sh("nft list tables")?.ok()?;
    ensure!(!tables.contains("swarmd-ports"), "{}: {tables}", host.name);
    let spaces = host.sh("ls -I '*datapathtest' /run/swarmd/netns")?.ok()?;
    ensure!(!spaces.contains("sb-") && !spaces.contains("ov-"), "{}: {spaces}", host.name);
    Ok(())
}

#[test]
fn port_published_on_every_node_reaches_all_endpoints() {
    scenario(Setup::hosts(3), |w| {
        let (both, _services) = start_web(w)?;
        let wire = w.wire.net();
        for host in w.hosts() {
            let to = address_of(host, 8080)?;
            eventually("every node passes connections on to both", || both_answer(&wire, to))?;
            let own = host.space.net();
            for to in [to, SocketAddr::from(([127, 0, 0, 1], 8080))] {
                eventually("a host calls itself", || both_answer(&own, to))?;
            }
            // A sandbox calls its own host, and the connection may lead back to the sandbox itself.
            for sandbox in &both {
                eventually("a sandbox calls a host", || both_answer(&sandbox.net(), to))?;
            }
        }
        for host in w.hosts() {
            let to = SocketAddr::from((Ipv6Addr::LOCALHOST, 8080));
            eventually("callers by IPv6 are served", || both_answer(&host.space.net(), to))?;
            let said = host.ctl("info")?.ok()?;
            ensure!(
                !said.contains("listens on port"),
                "a program is reported, but only the daemon listens: {said}"
            );
        }
        let told =
            (0..CALLS).map(|_| call(&wire, address_of(w.host(1), 8080)?)).collect::<Result<Vec<_>>>()?;
        let kept = |name: &str| told.iter().filter(|t| t.name == name).all(|t| t.seen == outside_address());
        ensure!(
            kept("web1") && !kept("web2"),
            "web1 should see the caller's address, and web2, which is on another node, should not: {told:?}"
        );

        let program = std::net::SocketAddr::from(([0, 0, 0, 0], 8080));
        let listens = swarm_tests::space::Space::in_net(&w.host(3).space.net(), || {
            Ok(std::net::TcpListener::bind(program)?)
        })?;
        within(Duration::from_secs(20), "a program that listens on a published port is named", || {
            let said = w.host(3).ctl("info")?.ok()?;
            ensure!(said.contains("listens on port 8080/tcp"), "{said}");
            Ok(())
        })?;
        drop(listens);
        let taken = w.host(3).ctl("run --name db --network my_net -p 8080:5432 -- true")?;
        taken.refused_naming(&[code::RUN_FAILED], &["8080/tcp", "by web", "--alias"])?;
        let shown = w.host(1).ctl("network inspect ingress")?.ok()?;
        ensure!(shown.contains("8080->80/tcp") && shown.contains("h2"), "{shown}");
        ensure!(
            w.host(2).ctl("ps")?.ok()?.contains("*:8080->80/tcp"),
            "`ps` does not show the published port"
        );

        for one in both {
            one.remove()?;
        }
        for host in w.hosts() {
            within(Duration::from_secs(40), "nothing is left after the last", || nothing_is_published(host))?;
        }
        Ok(())
    });
}

#[test]
fn mesh_skips_lost_endpoints_and_outlasts_the_daemons() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        check_mesh_during_failures(w, DEFAULT_LIMIT, DEFAULT_LIMIT)
    });
}

#[test]
fn mesh_follows_changes_and_failures_within_seconds() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        check_mesh_during_failures(w, Duration::from_secs(5), Duration::from_secs(15))
    });
}

/// `change_limit`: the time for the rules to follow a change. `failure_limit`: the time to notice a dead host.
fn check_mesh_during_failures(w: &World, change_limit: Duration, failure_limit: Duration) -> Result<()> {
    let (mut both, _services) = start_web(w)?;
    let (wire, third) = (w.wire.net(), address_of(w.host(3), 8080)?);
    eventually("both answer", || both_answer(&wire, third))?;
    // Open connections must survive the end of all daemons, and the changes of rules when the daemons start again.
    let mut standing =
        (0..4).map(|_| Call::begin_within(&wire, third, DEFAULT_LIMIT)).collect::<Result<Vec<_>>>()?;
    for host in w.hosts() {
        host.kill()?;
    }
    standing.iter_mut().try_for_each(|call| call.echoes("all daemons are down"))?;
    both_answer(&wire, third)?;
    for host in w.hosts() {
        host.start()?;
    }
    w.wait_until_ready(3)?;
    standing.iter_mut().try_for_each(|call| call.echoes("all are back"))?;
    both_answer(&wire, third)?;

    // Rules that another program has deleted come back.
    w.host(3).sh("nft flush ruleset")?.ok()?;
    within(change_limit, "the rules are back", || both_answer(&wire, third))?;

    // A host fails together with its endpoint.
    w.host(2).sh("ip link set eth0 down")?.ok()?;
    let quick = Duration::from_millis(300);
    let alone = || {
        for _ in 0..4 {
            let told = Call::begin_within(&wire, third, quick)?.reply;
            ensure!(told.name == "web1", "{told:?}");
        }
        Ok(())
    };
    let ((), took) = within(failure_limit, "a dead host is left out", alone)?;
    eprintln!("a dead host was left out after {took:?}");
    w.host(2).sh("ip link set eth0 up && ip route add default via 10.88.0.253")?.ok()?;
    within(Duration::from_secs(60), "the endpoint on h2 gets connections again", || {
        both_answer(&wire, third)
    })?;

    // An endpoint is removed.
    let gone = both.remove(0);
    gone.remove()?;
    let other = || {
        let told = tally(&wire, third, 4)?;
        ensure!(told.keys().eq(["web2"]), "{told:?}");
        Ok(())
    };
    within(change_limit, "the removed endpoint gets no connections", other).map(drop)
}

#[test]
fn port_published_on_one_host_keeps_the_callers_address() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable my_net")?.ok()?;
        h1.ctl("network create --attachable --internal inner")?.ok()?;
        let wire = w.wire.net();
        let always = Datagrams::begin(&wire)?;
        always.send(address_of(h2, 53)?)?;
        let dns = h2.run("dns", "--network my_net -p 0.0.0.0:53:5353/udp")?;
        let web = h2.attach("web", "--network my_net -p 127.0.0.1:80:80 -p 10.88.0.2:8080:80")?;
        let _services = [Service::begin(&dns.net(), 5353, "dns")?, Service::begin(&web.net(), 80, "web")?];
        ensure!(
            always.call(address_of(h2, 53)?)?.name == "dns",
            "a caller that sent before the port was published gets no answer"
        );
        let told = call_udp(&wire, address_of(h2, 53)?)?;
        ensure!((told.name.as_str(), told.seen) == ("dns", outside_address()), "{told:?}");
        let told = call(&wire, address_of(h2, 8080)?)?;
        ensure!((told.name.as_str(), told.seen) == ("web", outside_address()), "{told:?}");
        call(&h2.space.net(), SocketAddr::from(([127, 0, 0, 1], 80)))?;
        ensure!(
            call(&wire, address_of(h2, 80)?).is_err(),
            "a port published at 127.0.0.1 is reachable from outside"
        );
        ensure!(
            call(&wire, address_of(h1, 8080)?).is_err(),
            "another host answers at a port that only h2 publishes"
        );

        // Ports and addresses that cannot be published.
        let refused = |flags: &str, words: &[&str]| {
            let said = h2.ctl(&format!("run --name x --network {flags} -- true"))?;
            said.refused_naming(&[code::RUN_FAILED], words).map(drop)
        };
        refused("my_net -p published=8080,target=1,mode=host", &["8080/tcp", "web"])?;
        refused("my_net -p 53:53/udp", &["53/udp", "dns"])?;
        refused("my_net -p 7946:1", &["7946/tcp"])?;
        refused("inner -p published=9000,target=1,mode=host", &["9000/tcp", "internal"])?;
        refused("my_net -p 10.88.0.77:9000:1", &["10.88.0.77", "not an address of this host"])?;
        let _foreign = Service::begin(&h2.space.net(), 9000, "foreign")?;
        refused("my_net -p 9000:1", &["9000/tcp", "listens"])?;
        ensure!(!h2.ctl("ps -a")?.ok()?.contains(" x "), "a refused sandbox is listed");

        let shown = view::lines(&h2.ctl("ps --format json")?.ok()?)?;
        ensure!(shown.iter().any(|row| row.to_string().contains("0.0.0.0:53->5353/udp")), "{shown:?}");
        // A program that listens later is reported, if it uses the published address. The check runs whenever published ports change.
        let _elsewhere = Service::begin_at(&h2.space.net(), address_of(h2, 80)?, "elsewhere")?;
        let _late = Service::begin(&h2.space.net(), 8080, "late")?;
        dns.remove()?;
        eventually("info names the port and its sandbox", || {
            let said = h2.ctl("info")?.ok()?;
            ensure!(said.contains("port 8080/tcp, which is published by sandbox \"web\""), "{said}");
            ensure!(!said.contains("port 80/tcp"), "{said}");
            Ok(())
        })?;
        web.remove()?;
        eventually("nothing is left", || nothing_is_published(h2))
    });
}

#[test]
fn alias_has_a_virtual_address_on_a_network_with_vip() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        w.host(1).ctl("network create --attachable --vip my_net")?.ok()?;
        let flags = "--network my_net --alias db";
        let one = w.host(1).run("db1", flags)?;
        let two = w.host(2).run("db2", flags)?;
        let client = w.host(3).run("client", "--network my_net")?;
        let _services = [Service::begin(&one.net(), 80, "db1")?, Service::begin(&two.net(), 80, "db2")?];
        let known = client.resolve("db")?;
        let [address] = known.as_slice() else { anyhow::bail!("db is {known:?}") };
        let shown = w.host(1).ctl("network inspect my_net")?.ok()?;
        ensure!(shown.contains(address), "{shown}");
        let to = SocketAddr::new(address.parse()?, 80);
        for from in [&client, &one, &two] {
            eventually("both are reached", || both_answer(&from.net(), to))?;
        }
        let mut standing = Call::begin(&client.net(), to)?;
        for host in w.hosts() {
            host.kill()?;
        }
        standing.echoes("all daemons are down")?;
        both_answer(&client.net(), to)?;
        for host in w.hosts() {
            host.start()?;
        }
        w.wait_until_ready(3)?;
        standing.echoes("all are back")?;
        one.remove()?;
        let other = || {
            let told = tally(&client.net(), to, 6)?;
            ensure!(told.keys().eq(["db2"]), "{told:?}");
            Ok(())
        };
        within(Duration::from_secs(5), "the removed endpoint gets no connections", other)?;
        ensure!(
            client.resolve("db")? == known,
            "the virtual address has changed, although one endpoint still has the alias"
        );
        // A caller that has looked the name up once goes on when the only endpoint is replaced.
        let datagrams = Datagrams::begin(&client.net())?;
        ensure!(datagrams.call(to)?.name == "db2");
        two.remove()?;
        eventually("the name is gone with the last", || {
            ensure!(client.resolve("db").unwrap_or_default().is_empty());
            Ok(())
        })?;
        let _ = datagrams.send(to);
        let new = w.host(1).run("db3", flags)?;
        let _service = Service::begin(&new.net(), 80, "db3")?;
        eventually("its datagrams reach the new endpoint", || {
            let told = datagrams.call(to)?;
            ensure!(told.name == "db3", "{told:?}");
            Ok(())
        })?;
        ensure!(call(&client.net(), to)?.name == "db3");
        ensure!(client.resolve("db")? == known, "the virtual address has changed");
        Ok(())
    });
}

/// The socket of a program that calls others and is called on the same port.
fn socket_on(net: &Path, port: u16) -> Result<UdpSocket> {
    let socket = Space::in_net(net, || Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?))?;
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    Ok(socket)
}

/// Sends until the text arrives at the other socket. Returns the address that it came from.
fn send(from: &UdpSocket, to: SocketAddr, at: &UdpSocket, text: &str) -> Result<SocketAddr> {
    eventually(&format!("{text} arrives"), || {
        from.send_to(text.as_bytes(), to)?;
        let mut buffer = [0; 64];
        loop {
            let (length, sender) = at.recv_from(&mut buffer)?;
            if buffer[..length] == *text.as_bytes() {
                return Ok(sender);
            }
        }
    })
}

/// A UDP port of the host has an owner: a sandbox that publishes it, or a program of the host. Another sandbox sends from the same port
/// number. It must get another port on the host, so that its answers reach it and datagrams to the port still reach the owner.
#[test]
fn datagrams_reach_the_ports_owner_though_others_send_from_it() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create my_net")?.ok()?;
        let own = h1.run("own", "--network my_net -p 30303:30303/udp")?;
        let other = h1.run("other", "--network my_net")?;
        let all = [(30303, own.net()), (30404, h1.space.net()), (51820, h1.space.net())];
        for (port, owner) in all {
            let (owner, peer) = (socket_on(&owner, port)?, socket_on(&w.wire.net(), port)?);
            let (other, outside) = (socket_on(&other.net(), port)?, SocketAddr::new(outside_address(), port));
            eventually("the sandbox sends from a port that is free on the host", || {
                let seen = send(&other, outside, &peer, "from another sandbox")?;
                ensure!(seen.port() != port && seen.ip() == address_of(h1, port)?.ip(), "{seen}");
                send(&peer, seen, &other, "an answer")
            })?;
            send(&peer, address_of(h1, port)?, &owner, "for the owner")?;
            let seen = send(&owner, outside, &peer, "from the owner")?;
            ensure!(seen == address_of(h1, port)?, "{seen}");
        }
        // A server on the host listens at all addresses. A sandbox must get the answer from the address that it has called.
        h1.sh("ip address add 10.62.0.1/24 dev eth0")?.ok()?;
        let gateway = other.sh("ip route show default | cut -d ' ' -f 3")?.ok()?;
        let server = socket_on(&h1.space.net(), 5151)?;
        let [first, second] = [socket_on(&other.net(), 0)?, socket_on(&other.net(), 0)?];
        for (client, ip) in [(&first, h1.ip.as_str()), (&second, "10.62.0.1"), (&first, &gateway)] {
            let called = SocketAddr::new(ip.parse()?, 5151);
            let caller = send(client, called, &server, &format!("a question to {ip}"))?;
            let seen = send(&server, caller, client, &format!("an answer from {ip}"))?;
            ensure!(seen == called, "{called} answers from {seen}");
        }
        Ok(())
    });
}

mod slow {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    fn only_web1_answers(from: &Path, to: SocketAddr) -> Result<()> {
        let told = tally(from, to, 4)?;
        ensure!(told.keys().eq(["web1"]), "{told:?}");
        Ok(())
    }

    fn ensure_flow_reaches(flow: &Datagrams, to: SocketAddr, name: &str) -> Result<()> {
        let reply = flow.call(to)?;
        ensure!(reply.name == name, "{reply:?}");
        Ok(())
    }

    #[test]
    fn node_gets_no_connections_while_its_data_path_is_broken() {
        scenario(Setup::hosts(3), |w| {
            let (_both, _services) = start_web(w)?;
            let wire = w.wire.net();
            let to = address_of(w.host(3), 8080)?;
            eventually("both answer", || both_answer(&wire, to))?;
            w.host(2).sh("iptables -A INPUT -p udp --dport 4789 -j DROP")?.ok()?;
            within(LIMIT, "h2 is avoided", || only_web1_answers(&wire, to))?;
            w.host(2).sh("iptables -D INPUT -p udp --dport 4789 -j DROP")?.ok()?;
            within(LIMIT, "h2 is used again", || both_answer(&wire, to)).map(drop)
        });
    }

    /// The first host still reaches both.
    #[test]
    fn nodes_that_cannot_reach_each_other_stay_off_that_path() {
        scenario(Setup::hosts(3), |w| {
            let (_both, _services) = start_web(w)?;
            let wire = w.wire.net();
            let to = address_of(w.host(3), 8080)?;
            eventually("both answer", || both_answer(&wire, to))?;
            let rule = format!("INPUT -s {} -j DROP", w.host(2).ip);
            w.host(3).sh(&format!("iptables -A {rule}"))?.ok()?;
            within(LIMIT, "doctor names the path", || {
                let doctor = w.host(1).ctl("doctor")?;
                ensure!(
                    doctor.stdout.contains("VXLAN packets (UDP 4789) from h2 do not reach h3"),
                    "{doctor}"
                );
                Ok(())
            })?;
            within(LIMIT, "h2 is avoided", || only_web1_answers(&wire, to))?;
            for _ in 0..50 {
                only_web1_answers(&wire, to)?;
                swarm_tests::poll::pause(Duration::from_millis(200));
            }
            let at_first = address_of(w.host(1), 8080)?;
            eventually("h1 still uses both", || both_answer(&wire, at_first))?;
            w.host(3).sh(&format!("iptables -D {rule}"))?.ok()?;
            within(LIMIT, "h2 is used again", || both_answer(&wire, to)).map(drop)
        });
    }

    #[test]
    fn datagram_flow_moves_if_the_host_is_lost_but_not_its_daemon() {
        scenario(Setup::hosts(2), |w| {
            w.form(&["worker"])?;
            w.host(1).ctl("network create --attachable my_net")?.ok()?;
            let flags = "--network my_net --alias web -p 8080:80 -p 8080:80/udp";
            let wire = w.wire.net();
            let to = address_of(w.host(1), 8080)?;
            let web2 = w.host(2).run("web2", flags)?;
            let _second = Service::begin(&web2.net(), 80, "web2")?;
            let flow = Datagrams::begin(&wire)?;
            eventually("the flow begins", || ensure_flow_reaches(&flow, to, "web2"))?;
            let web1 = w.host(1).run("web1", flags)?;
            let _first = Service::begin(&web1.net(), 80, "web1")?;
            eventually("both answer", || both_answer(&wire, to))?;

            w.host(2).kill()?;
            within(LIMIT, "h2 is avoided", || only_web1_answers(&wire, to))?;
            (0..CALLS).try_for_each(|_| ensure_flow_reaches(&flow, to, "web2"))?;
            w.host(2).sh("ip link set eth0 down")?.ok()?;
            eventually("the flow moves", || ensure_flow_reaches(&flow, to, "web1"))
        });
    }
}
