//! Runs commands in new namespaces that disappear with the test, however it ends.

use crate::poll::eventually;
use crate::run::{COMMAND_LIMIT, MARK, Output, run, wait};
use anyhow::{Context, Result, anyhow, bail, ensure};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::thread;
use std::time::Duration;

/// Every daemon gets this variable, so that no test orders a certificate from a public CA. Nothing listens at the URL.
pub const DEFAULT_ACME_DIRECTORY: (&str, &str) = ("SWARMD_DEFAULT_ACME_DIRECTORY", "https://127.0.0.1:1/dir");

/// Network, mount, UTS and process namespaces of a test host. The holder is process 1 in them: when it ends, the kernel
/// ends every process inside. The holder's standard input is a pipe to the test, so the holder ends with the test.
pub struct Space {
    unshare: Child,
    /// The holder's standard input. Closing it ends the holder.
    hold: Option<ChildStdin>,
    holder: i32,
    mark: String,
}

impl Space {
    /// `setup` is a shell script that runs inside first.
    pub fn new(mark: &str, setup: &str) -> Result<Self> {
        ensure!(nix::unistd::geteuid().is_root(), "these tests make network namespaces: run them as root");
        // A shell instead of `cat`, because process 1 must reap orphaned processes.
        let script = format!("set -e\nip link set lo up\n{setup}\necho ready\nset +e\ncat\nexit 0");
        let mut unshare = Command::new("unshare")
            .args([
                "--net",
                "--mount",
                "--uts",
                "--pid",
                "--fork",
                "--kill-child",
                "--propagation",
                "private",
            ])
            .args(["--mount-proc", "--", "sh", "-c", &script])
            .env(MARK, mark)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start `unshare` (package util-linux)")?;
        let hold = unshare.stdin.take();
        let mut said = String::new();
        let stdout = unshare.stdout.take().context("no pipe")?;
        BufReader::new(stdout).read_line(&mut said)?;
        ensure!(said == "ready\n", "the namespaces could not be set up (their shell said why above)");
        let holder = only_child(&mut unshare)?;
        Ok(Self { unshare, hold, holder, mark: mark.to_owned() })
    }

    /// Enters the namespaces of the process called `name`, which was started inside. Later commands run there.
    pub fn enter(&mut self, name: &str) -> Result<()> {
        let is_it =
            |pid: &i32| fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|comm| comm.trim() == name);
        self.holder = eventually("the process has started", || {
            let mut below = children(self.holder)?;
            while let Some(pid) = below.pop() {
                if is_it(&pid) {
                    return Ok(pid);
                }
                below.extend(children(pid)?);
            }
            bail!("no {name} below process {}", self.holder)
        })?;
        Ok(())
    }

    /// The holder's process id outside of the namespaces.
    pub fn pid(&self) -> i32 {
        self.holder
    }

    pub fn mark(&self) -> &str {
        &self.mark
    }

    /// The network namespace as a path.
    pub fn net(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/ns/net", self.holder))
    }

    /// Turns a path inside into a path outside.
    pub fn path(&self, inside: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{inside}", self.holder))
    }

    /// The network namespace of a process, given by its process id inside.
    pub fn net_of(&self, inner_pid: i32) -> PathBuf {
        self.path(&format!("/proc/{inner_pid}/ns/net"))
    }

    /// A command that will run inside.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.arg("-t").arg(self.holder.to_string()).args(["-n", "-m", "-u", "-p", "--", program]);
        command.env(MARK, &self.mark);
        // Each host has its own `/run`, so no test uses the contexts of the user who runs it.
        command.env("SWARM_CONFIG", "/run/swarmctl").env_remove("SWARM_CONTEXT");
        // The namespaces have no route to the user's HTTP proxy.
        command.envs([DEFAULT_ACME_DIRECTORY]).env_remove("HTTPS_PROXY").env_remove("https_proxy");
        command
    }

    /// Like `command`, but the program is killed after `limit`. That happens inside the namespaces, because killing
    /// `nsenter` would leave the program running.
    pub fn limited(&self, limit: Duration, program: &str) -> Command {
        let mut command = self.command("timeout");
        command.args(["-s", "KILL", &limit.as_secs().to_string(), program]);
        command
    }

    /// Runs a shell script inside.
    pub fn sh(&self, script: &str) -> Result<Output> {
        let limit = Duration::from_secs(60);
        let mut command = self.limited(limit, "sh");
        command.args(["-c", script]);
        run(command, limit + Duration::from_secs(5))
    }

    /// Suspends every process and drops every incoming packet for a while, as when a virtual machine is paused.
    pub fn pause(&self, time: Duration) -> Result<()> {
        let chain = "chain incoming { type filter hook ingress device eth0 priority 0; policy drop; }";
        let seconds = time.as_secs_f64();
        let script = format!(
            "set -e; nft 'table netdev paused {{ {chain}; }}'; kill -STOP -1; sleep {seconds}; nft delete table netdev paused; kill -CONT -1"
        );
        let mut command = self.command("bash");
        command.args(["-c", &script]);
        run(command, time + COMMAND_LIMIT)?.ok()?;
        // Each nsenter has stopped with its program.
        let mut resume = Command::new("pkill");
        resume.args([
            "-CONT",
            "-P",
            &std::process::id().to_string(),
            "-f",
            &format!("^nsenter -t {} ", self.holder),
        ]);
        run(resume, COMMAND_LIMIT)?.ok().map(drop)
    }

    /// Runs `f` inside a network namespace, on a new thread.
    pub fn in_net<T: Send>(net: &std::path::Path, f: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let file = File::open(net).with_context(|| format!("no network namespace at {}", net.display()))?;
        thread::scope(|scope| {
            let inside = scope.spawn(move || {
                nix::sched::setns(file, nix::sched::CloneFlags::CLONE_NEWNET)?;
                f()
            });
            inside.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn close(&mut self) -> Result<()> {
        drop(self.hold.take());
        if wait(&mut self.unshare, COMMAND_LIMIT).is_err() {
            bail!("process {} held namespaces and did not end when told to; it was killed", self.holder);
        }
        Ok(())
    }
}

impl Drop for Space {
    fn drop(&mut self) {
        if let Err(e) = self.close() {
            eprintln!("{e:#}");
        }
    }
}

/// Waits for a process to have a child and returns the child's process id. If the parent ends first, this fails at
/// once, because a short-lived child may never be seen.
pub fn only_child(parent: &mut Child) -> Result<i32> {
    let children = format!("/proc/{0}/task/{0}/children", parent.id());
    // An inner error ends the polling at once; an outer one leads to another attempt.
    eventually("the child process appears", || {
        if let Some(child) = fs::read_to_string(&children)?.split_whitespace().next() {
            return Ok(Ok(child.parse()?));
        }
        match parent.try_wait()? {
            Some(status) => Ok(Err(anyhow!("it ended with {status} before it was seen"))),
            None => bail!("no child yet"),
        }
    })?
}

fn children(pid: i32) -> Result<Vec<i32>> {
    let listed = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"))?;
    listed.split_whitespace().map(|pid| Ok(pid.parse()?)).collect()
}
