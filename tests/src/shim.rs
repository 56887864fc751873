//! Simulates slow disks, failing disks and wrong clocks. A small C library is loaded into each daemon and reads its
//! settings from a file.

use crate::poll::DEFAULT_LIMIT;
use crate::{Host, World, run};
use anyhow::{Context, Result, ensure};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const SOURCE: &str = include_str!("shim.c");
/// Where each setting is in the file, which `shim.c` describes.
const FSYNC_DELAY_OFFSET: u64 = 0;
const CLOCK_OFFSET: u64 = 8;
const FSYNC_FAILURES_OFFSET: u64 = 16;

/// Builds the library with the C compiler that Rust links with.
pub fn build(dir: &Path) -> Result<PathBuf> {
    let (source, library) = (dir.join("shim.c"), dir.join("shim.so"));
    fs::write(&source, SOURCE)?;
    let mut command = Command::new("cc");
    command.args(["-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(&source).arg("-ldl");
    run::run(command, DEFAULT_LIMIT)?.ok().context("building the library shim.so")?;
    Ok(library)
}

/// Loads the library into the daemons of every host from their next start on. The result is in the order of the
/// hosts.
pub fn load_everywhere(world: &World) -> Result<Vec<Shim>> {
    let library = build(world.dir())?;
    world.hosts().iter().map(|host| Shim::load_into(host, &library, world.dir())).collect()
}

/// The settings of the library in one host's daemon.
pub struct Shim {
    file: File,
}

impl Shim {
    /// Loads the library into the daemons that this host starts from now on.
    pub fn load_into(host: &Host, library: &Path, dir: &Path) -> Result<Self> {
        let path = dir.join(format!("{}.shim", host.name));
        fs::write(&path, [0; 24])?;
        host.set_environment("LD_PRELOAD", library);
        host.set_environment("CHAOS_SHIM", &path);
        Ok(Self { file: File::options().write(true).open(path)? })
    }

    /// Sets the time added to each fsync.
    pub fn slow_disk(&self, time: Duration) -> Result<()> {
        self.write_setting(FSYNC_DELAY_OFFSET, i64::try_from(time.as_micros())?)
    }

    /// Sets the seconds added to the wall clock.
    pub fn wrong_clock(&self, seconds: i64) -> Result<()> {
        self.write_setting(CLOCK_OFFSET, seconds)
    }

    /// Makes this many of the next fsyncs fail, as on a broken disk.
    pub fn broken_disk(&self, times: i64) -> Result<()> {
        self.write_setting(FSYNC_FAILURES_OFFSET, times)
    }

    fn write_setting(&self, offset: u64, value: i64) -> Result<()> {
        Ok(self.file.write_all_at(&value.to_ne_bytes(), offset)?)
    }
}

/// Fails unless the daemon has loaded the library. Without this check, a statically linked daemon would pass every
/// test.
pub fn ensure_loaded(host: &Host) -> Result<()> {
    let maps = fs::read_to_string(format!("/proc/{}/maps", host.daemon_pid()?))?;
    ensure!(maps.contains("shim.so"), "the daemon on {} did not load the library shim.so", host.name);
    Ok(())
}
