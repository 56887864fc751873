//! One server of the soak, with its daemon, engine and disk, and the harm that can come to it.

use super::plan::Harm;
use anyhow::Result;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_tests::docker::Engine;
use swarm_tests::poll::pause;
use swarm_tests::regions::{Region, RegionLink};
use swarm_tests::{Host, World};

/// The daemon's state and the engine's data share this file system.
pub const DISK: &str = "/run/disk";
/// How soon a daemon that has exited is started again, as systemd would.
const RESTART_DELAY: Duration = Duration::from_secs(2);

pub struct Server<'w> {
    world: &'w World,
    link: Arc<RegionLink>,
    pub host: &'w Host,
    pub engine: Engine<'w>,
    /// The installed daemon, and that of the next upgrade. Locked during a fault or an upgrade.
    programs: Mutex<[String; 2]>,
}

impl<'w> Server<'w> {
    pub fn start(
        world: &'w World,
        link: Arc<RegionLink>,
        host: &'w Host,
        programs: [String; 2],
    ) -> Result<Self> {
        let state = host.state_dir().display().to_string();
        let data = Engine::data_root(host, world.dir()).display().to_string();
        host.sh(&format!(
            "set -e; mkdir -p {DISK} {state} {data}; truncate -s 3G {state}.img; mkfs.ext4 -q -m 0 {state}.img
             mount -o loop {state}.img {DISK}; cd {DISK}; mkdir -m 700 state engine
             mount --bind state {state}; mount --bind engine {data}"
        ))?
        .ok()?;
        let engine = Engine::start_on(host, world.dir())?;
        host.start_program(&programs[0])?;
        Ok(Self { world, link, host, engine, programs: Mutex::new(programs) })
    }

    pub fn upgrade(&self) -> Result<()> {
        let mut programs = self.programs.lock();
        programs.reverse();
        self.host.stop()?;
        self.host.start_program(&programs[0])
    }

    /// Does the harm, waits, and repairs the server. Returns the time at which the harm began.
    pub fn suffer(&self, harm: Harm, lasts: Duration) -> Result<u64> {
        let programs = self.programs.lock();
        let begun_ms = swarm_os::now_ms();
        self.begin(harm)?;
        match harm {
            Harm::FullDisk { .. } => self.supervise(&programs[0], lasts),
            Harm::Pause => self.host.space.pause(lasts)?,
            _ => pause(lasts),
        }
        self.repair(harm, &programs[0])?;
        Ok(begun_ms)
    }

    fn begin(&self, harm: Harm) -> Result<()> {
        match harm {
            Harm::KillDaemon => self.host.kill(),
            Harm::StopDaemon => self.host.stop(),
            Harm::KillEngine => self.engine.kill(),
            Harm::Reboot => self.engine.cut_power(),
            Harm::Pause => Ok(()),
            Harm::Delay { round_trip_ms } => {
                self.link.set(round_trip_ms, 0)?;
                RegionLink::move_host(self.world, self.host, Region::Far)
            }
            Harm::Partition => self.drop_packets(""),
            Harm::CutControl => self.drop_packets("meta l4proto tcp"),
            Harm::FullDisk { free_mib } => self.fill_disk(free_mib),
        }
    }

    fn repair(&self, harm: Harm, program: &str) -> Result<()> {
        match harm {
            Harm::KillDaemon | Harm::StopDaemon => self.host.start_program(program),
            Harm::KillEngine => self.engine.start(&[]),
            Harm::Reboot => {
                self.host.reconnect()?;
                self.host.start_program(program)?;
                self.engine.start(&[])
            }
            Harm::Pause => Ok(()),
            Harm::Delay { .. } => {
                self.link.set(0, 0)?;
                // Packets that are still on their way would teach the switches the former place again.
                pause(Duration::from_millis(500));
                RegionLink::move_host(self.world, self.host, Region::Near)
            }
            Harm::Partition | Harm::CutControl => {
                self.world.wire.sh("nft delete table bridge cut")?.ok().map(drop)
            }
            Harm::FullDisk { .. } => {
                self.host.sh(&format!("rm {DISK}/filler"))?.ok()?;
                pause(RESTART_DELAY);
                self.revive(program)
            }
        }
    }

    /// A manager exits if it cannot write its log.
    fn supervise(&self, program: &str, time: Duration) {
        let begun = Instant::now();
        while begun.elapsed() < time {
            pause(RESTART_DELAY);
            // It may not start before there is room again.
            let _ = self.revive(program);
        }
    }

    fn revive(&self, program: &str) -> Result<()> {
        if self.host.is_running() { Ok(()) } else { self.host.start_program(program) }
    }

    fn fill_disk(&self, free_mib: u64) -> Result<()> {
        // `fallocate` fails, but keeps what it has got.
        let script = format!("cd {DISK} && ! fallocate -l 3G filler && truncate -s -{free_mib}M filler");
        self.host.sh(&script)?.ok().map(drop)
    }

    fn drop_packets(&self, matching: &str) -> Result<()> {
        let ip = &self.host.ip;
        let rules = format!("ip saddr {ip} {matching} drop; ip daddr {ip} {matching} drop");
        let chain = format!("chain forward {{ type filter hook forward priority 0; {rules}; }}");
        self.world.wire.sh(&format!("nft 'table bridge cut {{ {chain}; }}'"))?.ok().map(drop)
    }
}
