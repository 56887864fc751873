//! Tests the process that serves names and IPv6 ports.

use anyhow::{Result, bail, ensure};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::host::binary;
use swarm_tests::space::Space;
use swarm_tests::traffic::accept;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Sandbox, Setup, World, create_network, eventually, scenario};

const LIMIT: Duration = Duration::from_secs(60);

/// A sandbox with a published port, and the host's resolver.
struct Site<'w> {
    host: &'w Host,
    web: Sandbox<'w>,
    listener: TcpListener,
    upstream: Upstream,
}

impl<'w> Site<'w> {
    fn start(w: &'w World) -> Result<Self> {
        let upstream =
            Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::Address([192, 0, 2, 7].into()))?;
        w.form(&[])?;
        let host = w.host(1);
        create_network(host, "my_net")?;
        let web = host.run("web", "--network my_net --ip 10.0.1.77 -p 8080:80")?;
        let listener = Space::in_net(&web.net(), || Ok(TcpListener::bind("0.0.0.0:80")?))?;
        let site = Self { host, web, listener, upstream };
        eventually("the port is open", || site.connect())?;
        Ok(site)
    }

    fn connect(&self) -> Result<[TcpStream; 2]> {
        let client = Space::in_net(&self.host.space.net(), || Ok(TcpStream::connect("[::1]:8080")?))?;
        Ok([client, accept(&self.listener)?.0])
    }

    fn ensure_served(&self) -> Result<()> {
        ensure!(self.web.resolve("web")? == ["10.0.1.77"]);
        ensure!(self.web.resolve("example.com")? == ["192.0.2.7"]);
        ensure!(!self.upstream.asked().contains(&"web".to_owned()), "a cluster name was forwarded");
        carries_data(&mut self.connect()?)
    }

    fn only_standby(&self) -> Result<i32> {
        match self.host.standbys()?.as_slice() {
            [pid] => Ok(*pid),
            others => bail!("standbys: {others:?}"),
        }
    }
}

fn carries_data([client, server]: &mut [TcpStream; 2]) -> Result<()> {
    client.write_all(b"x")?;
    server.set_read_timeout(Some(LIMIT))?;
    Ok(server.read_exact(&mut [0])?)
}

#[test]
fn standby_has_no_privileges_and_is_replaced_if_it_dies() {
    scenario(Setup::hosts(1), |w| {
        let private = w.dir().join("private-resolv.conf");
        let path = private.display();
        w.host(1)
            .sh(&format!("install -m 600 /etc/resolv.conf {path} && mount --bind {path} /etc/resolv.conf"))?
            .ok()?;
        let site = Site::start(w)?;
        let pid = site.only_standby()?;
        let threads = site.host.sh(&format!("awk '/^(Uid|CapPrm)/ {{ print $1, ($2 ~ /^0+$/ ? 0 : 1) }}' /proc/{pid}/task/*/status | sort -u"))?.ok()?;
        ensure!(threads == "CapPrm: 0\nUid: 1", "{threads}");

        site.host.sh(&format!("kill -9 {pid}"))?.ok()?;
        site.ensure_served()?;
        ensure!(site.only_standby()? != pid);
        site.host.ctl("leave --force")?.ok()?;
        ensure!(site.host.standbys()?.is_empty());
        Ok(())
    });
}

mod slow {
    use super::*;

    #[test]
    fn names_and_ipv6_connections_outlast_the_daemon() {
        scenario(Setup::hosts(1), |w| {
            let site = Site::start(w)?;
            let host = site.host;
            let first = site.only_standby()?;
            let mut connection = site.connect()?;
            for end in [Host::kill, Host::stop] {
                end(host)?;
                site.ensure_served()?;
                host.start()?;
                site.ensure_served()?;
                carries_data(&mut connection)?;
            }
            ensure!(site.only_standby()? == first, "a restart replaced the standby");

            // A copy of the binary is another file, so the daemon takes it for another version.
            let copy = w.dir().join("swarmd");
            host.sh(&format!("cp {} {}", binary("swarmd")?, copy.display()))?.ok()?;
            host.stop()?;
            host.start_program(&copy.to_string_lossy())?;
            site.ensure_served()?;
            eventually("a sandbox starts", || host.run("new", "--network my_net --ip 10.0.1.78"))?;
            ensure!(site.web.resolve("new")? == ["10.0.1.78"]);
            ensure!(host.standbys()?.len() == 2);
            carries_data(&mut connection)?;
            drop(connection);
            ensure!(eventually("the old standby exits", || site.only_standby())? != first);
            site.ensure_served()
        });
    }
}
