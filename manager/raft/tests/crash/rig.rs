//! Random numbers with a seed, the number of rounds, and the child process that is killed.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;

pub const DIR: &str = "CRASH_CHILD_DIR";
pub const SEED: &str = "CRASH_CHILD_SEED";

/// splitmix64, good enough to choose times and sizes.
pub struct Random(pub u64);

impl Random {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound.max(1)
    }
}

/// The random numbers of this run. Their seed is printed so that the run can be repeated.
pub fn seeded_random(test: &str) -> Random {
    let fresh = || std::time::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64;
    let seed = std::env::var("CRASH_SEED").ok().and_then(|s| s.parse().ok()).unwrap_or_else(fresh);
    println!("{test}: CRASH_SEED={seed}");
    Random(seed)
}

/// The number of rounds to run.
pub fn rounds(short: u64) -> u64 {
    std::env::var("CRASH_ROUNDS").ok().and_then(|s| s.parse().ok()).unwrap_or(short)
}

/// A process that runs one of the child tests of this binary. Collects what it prints after an `@`. The test harness may
/// have printed something before that on the same line.
pub struct WriterProcess {
    process: Child,
    lines: Arc<Mutex<Vec<String>>>,
    reader: std::thread::JoinHandle<()>,
}

impl WriterProcess {
    pub fn start(child: &str, dir: &Path, seed: u64) -> Self {
        Self::start_with(Command::new(std::env::current_exe().unwrap()), child, dir, seed)
    }

    /// Like `start`, but under a wrapper command such as strace.
    pub fn start_under(wrapper: &[&str], child: &str, dir: &Path, seed: u64) -> Self {
        let mut command = Command::new(wrapper[0]);
        command.args(&wrapper[1..]).arg(std::env::current_exe().unwrap());
        Self::start_with(command, child, dir, seed)
    }

    #[expect(clippy::string_slice, reason = "the text is ASCII")]
    fn start_with(mut command: Command, child: &str, dir: &Path, seed: u64) -> Self {
        let mut process = command
            .args(["--exact", child, "--nocapture", "--test-threads=1"])
            .env(DIR, dir)
            .env(SEED, seed.to_string())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .unwrap();
        let lines = Arc::new(Mutex::new(Vec::new()));
        let (sink, stdout) = (lines.clone(), process.stdout.take().unwrap());
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if let Some(at) = line.find('@') {
                    sink.lock().push(line[at + 1..].to_owned());
                }
            }
        });
        Self { process, lines, reader }
    }

    /// Waits for this time, or until the child has ended.
    pub fn run_for(&mut self, time: Duration) {
        let until = Instant::now() + time;
        wait(Duration::from_secs(600), || {
            Instant::now() >= until || self.process.try_wait().unwrap().is_some()
        });
    }

    pub fn wait_for(&mut self, what: &str) {
        let seen = || self.lines.lock().iter().any(|line| line.starts_with(what));
        assert!(wait(Duration::from_secs(60), seen), "the child never printed {what}");
    }

    /// Stops all threads of the child and returns the lines that it has printed so far.
    pub fn freeze(&self) -> Vec<String> {
        let pid = nix::unistd::Pid::from_raw(self.process.id() as i32);
        nix::sys::signal::kill(pid, nix::sys::signal::SIGSTOP).unwrap();
        // The process state follows the name in parentheses: T is stopped, Z has ended.
        let stat = format!("/proc/{pid}/stat");
        let stopped =
            || std::fs::read_to_string(&stat).is_ok_and(|s| s.contains(") T ") || s.contains(") Z "));
        assert!(wait(Duration::from_secs(60), stopped), "the child did not stop");
        // Its last lines may still be in the pipe. Wait until no more arrive for a while.
        let (mut last_count, mut last_change) = (usize::MAX, Instant::now());
        wait(Duration::from_secs(10), || {
            let count = self.lines.lock().len();
            if count != last_count {
                (last_count, last_change) = (count, Instant::now());
            }
            last_change.elapsed() > Duration::from_millis(30)
        });
        self.lines.lock().clone()
    }

    /// The child's own process ID, which it prints first. With a wrapper it differs from that of `process`.
    fn pid(&self) -> Pid {
        let lines = self.lines.lock();
        let printed = lines.iter().find_map(|line| line.strip_prefix("pid ")?.parse().ok());
        Pid::from_raw(printed.unwrap_or(self.process.id() as i32))
    }

    /// Kills the child with SIGKILL and returns all lines that it has printed.
    pub fn kill(mut self) -> Vec<String> {
        // It may have ended by itself.
        let _ = kill(self.pid(), Signal::SIGKILL);
        self.process.kill().unwrap();
        let (_, lines) = self.end();
        lines
    }

    /// Waits until the child has ended. Returns its exit status and all lines that it has printed.
    pub fn end(&mut self) -> (ExitStatus, Vec<String>) {
        let status = self.process.wait().unwrap();
        assert!(wait(Duration::from_secs(60), || self.reader.is_finished()));
        (status, self.lines.lock().clone())
    }
}

impl Drop for WriterProcess {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Polls a condition. Returns false if the condition was not met in time.
#[allow(clippy::disallowed_methods, reason = "Another process gives no event to wait for")]
pub fn wait(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let until = Instant::now() + limit;
    loop {
        if condition() {
            return true;
        }
        if Instant::now() >= until {
            return false;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}
