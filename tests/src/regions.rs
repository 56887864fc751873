//! Puts some hosts into a second region, behind a link with delay and loss. Debian's vde makes the link, because not every
//! kernel has netem.

use crate::{Host, World, eventually};
use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

#[derive(Debug, Clone, Copy)]
pub enum Region {
    Near,
    Far,
}

/// The link's processes run in the wire's namespaces, so they exit when the world is removed.
pub struct RegionLink {
    console: PathBuf,
}

impl RegionLink {
    /// Moves these hosts behind the link, which has no delay yet.
    pub fn new(world: &World, far: &[&Host]) -> Result<Self> {
        let dir = world.dir().display();
        // wirefilter ends with its standard input.
        let script = format!(
            "set -e; command -v vde_switch wirefilter; ip link add br1 up type bridge mcast_snooping 0;
             ip tuntap add far mode tap; ip link set far master br1 up
             ip tuntap add near mode tap; ip link set near master br0 up
             exec </dev/null >{dir}/vde.log 2>&1
             vde_switch --daemon --hub --tap far --sock {dir}/vde
             setsid -f sh -c 'sleep infinity | wirefilter -v {dir}/vde:tap://near -M {dir}/link'"
        );
        world
            .wire
            .sh(&script)?
            .ok()
            .context("cannot make the link (packages vde-switch and vde-wirefilter)")?;
        for host in far {
            Self::move_host(world, host, Region::Far)?;
            eventually("the link works", || world.wire.sh(&format!("ping -c1 -W1 {}", host.ip))?.ok())?;
        }
        Ok(Self { console: world.dir().join("link") })
    }

    /// Plugs the host into the region's switch. Both switches forget what is behind the link.
    pub fn move_host(world: &World, host: &Host, region: Region) -> Result<()> {
        let switch = match region {
            Region::Near => "br0",
            Region::Far => "br1",
        };
        let flush = "for link in near far; do ip link set $link type bridge_slave fdb_flush; done";
        world
            .wire
            .sh(&format!("set -e; ip link set p{} master {switch}; {flush}", host.number))?
            .ok()
            .map(drop)
    }

    pub fn set(&self, round_trip_ms: u64, loss_percent: u64) -> Result<()> {
        let mut console = UnixStream::connect(&self.console)?;
        read_until_prompt(&mut console)?;
        for command in [format!("delay {}\n", round_trip_ms / 2), format!("loss {loss_percent}\n")] {
            console.write_all(command.as_bytes())?;
            let response = read_until_prompt(&mut console)?;
            ensure!(response.contains("Success"), "wirefilter rejected {command:?}: {response}");
        }
        Ok(())
    }
}

fn read_until_prompt(console: &mut UnixStream) -> Result<String> {
    let mut text = String::new();
    while !text.ends_with("$ ") {
        let mut buffer = [0; 512];
        let bytes = console.read(&mut buffer)?;
        ensure!(bytes > 0, "wirefilter has closed its console after {text:?}");
        text += &String::from_utf8_lossy(&buffer[..bytes]);
    }
    Ok(text)
}
