//! Tests connections that are redirected or masqueraded: those to a host that fails, and those that are idle for long.

use anyhow::{Result, ensure};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;
use swarm_tests::poll::DEFAULT_LIMIT;
use swarm_tests::service::{Call, Service, tally};
use swarm_tests::space::Space;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Sandbox, Setup, World, eventually, scenario};

const PORT: u16 = 80;
/// How many connections begin when the host fails. Each chooses the failed endpoint with a probability of one half.
const CALLERS: usize = 6;

fn connect(from: &Path, to: SocketAddr, limit: Duration) -> Result<TcpStream> {
    Space::in_net(from, move || Ok(TcpStream::connect_timeout(&to, limit)?))
}

#[test]
fn connections_begun_while_a_host_fails_reach_another() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        w.host(1).ctl("network create --attachable --vip my_net")?.ok()?;
        let flags = "--network my_net --alias web -p 8080:80";
        let (fails, lives) = (w.host(2).run("web2", flags)?, w.host(3).run("web3", flags)?);
        let client = w.host(1).run("client", "--network my_net")?;
        let _services =
            [Service::begin(&fails.net(), PORT, "web2")?, Service::begin(&lives.net(), PORT, "web3")?];
        let published = (w.wire.net(), SocketAddr::new(w.host(1).ip.parse()?, 8080));
        let virtual_address = eventually("the alias has an address", || {
            let known = client.resolve("web")?;
            let [address] = known.as_slice() else { anyhow::bail!("web is {known:?}") };
            Ok(SocketAddr::new(address.parse()?, PORT))
        })?;
        let ways = [published, (client.net(), virtual_address)];
        for (from, to) in &ways {
            eventually("both answer", || {
                ensure!(tally(from, *to, 10)?.len() == 2);
                Ok(())
            })?;
        }
        let mut open = Vec::new();
        while !open.iter().any(|call: &Call| call.reply.name == "web2") {
            open.push(Call::begin_within(&ways[0].0, ways[0].1, DEFAULT_LIMIT)?);
        }

        w.host(2).sh("ip link set eth0 down")?.ok()?;
        let call =
            |(from, to): &(std::path::PathBuf, SocketAddr)| Call::begin_within(from, *to, DEFAULT_LIMIT);
        let replies = std::thread::scope(|scope| {
            let all = ways.iter().flat_map(|way| std::iter::repeat_n(way, CALLERS));
            let calls: Vec<_> = all.map(|way| (way.1, scope.spawn(move || call(way)))).collect();
            calls.into_iter().map(|(to, call)| (to, call.join())).collect::<Vec<_>>()
        });
        for (to, reply) in replies {
            let name = reply.map_err(|_| anyhow::anyhow!("a caller panicked"))?.map(|call| call.reply.name);
            ensure!(name.as_ref().is_ok_and(|name| name == "web3"), "{to}: {name:?}");
        }

        // Connections that were open before continue when the host is back.
        w.host(2).sh("ip link set eth0 up && ip route add default via 10.88.0.253")?.ok()?;
        open.iter_mut().try_for_each(|call| call.echoes("the host is back"))
    });
}

/// Opens one connection through the alias's virtual IP, and one through the port that h1 publishes.
fn call_both_ways(w: &World, client: &Sandbox<'_>, alias: &str, published: u16) -> Result<[Call; 2]> {
    let known = client.resolve(alias)?;
    let [address] = known.as_slice() else { anyhow::bail!("{alias} is {known:?}") };
    Ok([
        Call::begin(&client.net(), SocketAddr::new(address.parse()?, PORT))?,
        Call::begin(&w.wire.net(), SocketAddr::new(w.host(1).ip.parse()?, published))?,
    ])
}

/// Each service has one endpoint. h2 loses only its daemon, and does so first: wrong resets would come no later than the right ones.
#[test]
fn connections_are_reset_if_the_host_is_lost_but_not_its_daemon() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        w.host(1).ctl("network create --attachable --vip my_net")?.ok()?;
        let lives = w.host(2).run("web2", "--network my_net --alias lives -p 8082:80")?;
        let fails = w.host(3).run("web3", "--network my_net --alias fails -p 8083:80")?;
        let client = w.host(1).run("client", "--network my_net")?;
        let _services =
            [Service::begin(&lives.net(), PORT, "web2")?, Service::begin(&fails.net(), PORT, "web3")?];
        let open = |alias, port| eventually("both ways answer", || call_both_ways(w, &client, alias, port));
        let (mut kept, mut lost) = (open("lives", 8082)?, open("fails", 8083)?);

        w.host(2).kill()?;
        eventually("h2 is down", || {
            ensure!(w.host(1).nodes()?.iter().any(|node| node.hostname == "h2" && node.status == "Down"));
            Ok(())
        })?;
        w.host(3).sh("ip link set eth0 down")?.ok()?;
        lost.iter_mut().try_for_each(Call::wait_for_reset)?;
        kept.iter_mut().try_for_each(|call| call.echoes("only the daemon is down"))
    });
}

/// How long connection tracking keeps the half-closed connections in these namespaces, in seconds.
fn half_closed(host: &Host, namespaces: &str) -> Result<Vec<u32>> {
    let read = format!(
        "for n in {namespaces}; do nsenter --net=$n grep CLOSE_WAIT /proc/net/nf_conntrack; done; true"
    );
    let entries = host.sh(&read)?.ok()?;
    let seconds = |line: &str| line.split_whitespace().nth(4)?.parse().ok();
    Ok(entries.lines().filter_map(seconds).collect())
}

/// The client sends its request, closes its sending side, and waits. The kernel would forget such a connection after a minute.
#[test]
fn half_closed_connections_are_remembered_for_hours() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable --vip my_net")?.ok()?;
        let server = h2.run("server", "--network my_net --alias web -p 8080:80")?;
        let client = h1.run("client", "--network my_net")?;
        let listen = |net: &Path| {
            Space::in_net(net, || Ok(TcpListener::bind(SocketAddr::from((Ipv4Addr::UNSPECIFIED, PORT)))?))
        };
        let _servers = [listen(&server.net())?, listen(&w.wire.net())?];
        let alias = eventually("the alias has an address", || {
            let known = client.resolve("web")?;
            let [address] = known.as_slice() else { anyhow::bail!("web is {known:?}") };
            Ok(address.parse()?)
        })?;
        let ways = [
            // By way of the host and its router, by way of the host alone, by the virtual address, and to the outside.
            (w.wire.net(), SocketAddr::new(h1.ip.parse()?, 8080)),
            (w.wire.net(), SocketAddr::new(h2.ip.parse()?, 8080)),
            (client.net(), SocketAddr::new(alias, PORT)),
            (client.net(), SocketAddr::new(OUTSIDE.parse()?, PORT)),
        ];
        let mut open = Vec::new();
        for (from, to) in ways {
            let stream = eventually("the server is reached", || connect(&from, to, Duration::from_secs(2)))?;
            stream.shutdown(Shutdown::Write)?;
            open.push(stream);
        }
        // h1 has five entries: the first connection in the host and in its router, the third in the client, and the fourth in the
        // client and in the host. h2 has one in the host, for the second connection.
        let own = "/proc/self/ns/net";
        for (host, namespaces, count) in [(h1, &*format!("{own} /run/swarmd/netns/sb-*"), 5), (h2, own, 1)] {
            eventually("connections are remembered for longer than two hours", || {
                let kept = half_closed(host, namespaces)?;
                ensure!(kept.len() == count && kept.iter().all(|s| *s > 7200), "{}: {kept:?}", host.name);
                Ok(())
            })?;
        }
        Ok(())
    });
}
