//! Prints the course of a soak as it happens, and keeps its problems and the logs that explain them.

use super::cluster::Cluster;
use crate::recorder::Recorder;
use anyhow::Result;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use swarm_model::rfc3339;
use swarm_os::now_ms;
use swarm_tests::Output;

pub struct Journal {
    pub directory: PathBuf,
    pub recorder: Recorder,
    commands: File,
}

impl Journal {
    pub fn new(seed: u64) -> Result<Self> {
        let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("soak-{seed}"));
        fs::create_dir_all(&directory)?;
        let commands = File::create(directory.join("commands.log"))?;
        Ok(Self { directory, recorder: Recorder::new(), commands })
    }

    pub fn say(&self, what: &str) {
        println!("{} {what}", clock(now_ms()));
    }

    pub fn command(&self, words: &str, output: &Output) -> Result<()> {
        let error = output.stderr.lines().find(|line| line.starts_with("error")).unwrap_or_default();
        self.say(&format!("  {words}: exit {} after {:.1?} {error}", output.code, output.took));
        Ok((&self.commands).write_all(format!("{} {output}\n", clock(now_ms())).as_bytes())?)
    }

    /// The soak continues after a problem, because one run should find as much as it can.
    pub fn check(&self, verdict: Result<()>) {
        if let Err(problem) = verdict {
            self.say(&format!("PROBLEM: {problem:#}"));
            self.recorder.add_problem(format!("{problem:#}"));
        }
    }

    pub fn save_logs(&self, cluster: &Cluster<'_>) -> Result<()> {
        for server in &cluster.servers {
            let name = &server.host.name;
            fs::write(self.directory.join(format!("{name}.log")), server.host.log())?;
            fs::write(self.directory.join(format!("engine-{name}.log")), server.engine.log_end(usize::MAX))?;
        }
        Ok(())
    }
}

/// The time of day, as in the daemons' logs.
pub fn clock(epoch_ms: u64) -> String {
    rfc3339(epoch_ms).split(['T', 'Z']).nth(1).unwrap_or_default().to_owned()
}
