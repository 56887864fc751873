//! Runs the program `nft` in the calling thread's namespace.

use crate::KernelError;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(10);
const MAX_ERROR_BYTES: usize = 4096;
/// Output beyond this is cut off: another program's table may be very long.
const MAX_LISTING_BYTES: usize = 4 << 20;

/// Loads a ruleset in the calling thread's namespace, as one transaction.
pub fn load(text: &str) -> Result<(), KernelError> {
    let mut child = start(nft(&["-f", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped()))?;
    let is_written = child.stdin.take().is_some_and(|mut stdin| stdin.write_all(text.as_bytes()).is_ok());
    let stderr = child.stderr.take();
    let error_output = read_output(&mut child, stderr, MAX_ERROR_BYTES);
    let status = child.wait().map_err(|e| rules_error(format!("cannot get the exit status of nft: {e}")))?;
    let output = error_output.ok_or_else(timed_out)?;
    if status.success() {
        Ok(())
    } else if is_written {
        Err(rules_error(refusal(&output)))
    } else {
        Err(rules_error(format!("nft did not read its rules: {}", first_line(&output))))
    }
}

/// Creates tables, in place of earlier ones if there are any. Loading `creation` must fail if the tables exist.
///
/// The removal is left out at first, because nft waits at least 15 ms for the kernel after each transaction that removes something, even an
/// empty table.
pub fn replace(removal: &str, creation: &str) -> Result<(), KernelError> {
    load(creation).or_else(|_| load(&format!("{removal}{creation}")))
}

/// Runs `nft` with these arguments in the calling thread's namespace and returns what it prints.
pub fn list(args: &[&str]) -> Result<String, KernelError> {
    let mut child = start(nft(args).stdout(Stdio::piped()))?;
    let stdout = child.stdout.take();
    let listed = read_output(&mut child, stdout, MAX_LISTING_BYTES);
    let status = child.wait().map_err(|e| rules_error(format!("cannot get the exit status of nft: {e}")))?;
    match listed {
        Some(text) if status.success() => Ok(text),
        Some(_) => Err(rules_error(format!("`nft {}` failed", args.join(" ")))),
        None => Err(timed_out()),
    }
}

/// Starts `nft monitor trace`, which prints the rules that traced packets pass, until it is killed.
pub fn monitor_traces() -> Result<Child, KernelError> {
    start(nft(&["monitor", "trace"]).stdout(Stdio::piped()))
}

/// The command `nft` with these arguments, and with nothing connected to its input and output.
fn nft(args: &[&str]) -> Command {
    let mut command = Command::new("nft");
    command.args(args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

fn start(command: &mut Command) -> Result<Child, KernelError> {
    command.spawn().map_err(|e| rules_error(format!("cannot run nft: {e}; install the nftables package")))
}

fn rules_error(reason: String) -> KernelError {
    KernelError::Rules { reason }
}

fn timed_out() -> KernelError {
    rules_error(format!("nft did not exit within {} s", DEADLINE.as_secs()))
}

/// Reads what nft prints until it ends, and keeps about `max_bytes` of it. Kills nft and returns `None` after [`DEADLINE`].
fn read_output(child: &mut Child, stream: Option<impl Read + AsFd>, max_bytes: usize) -> Option<String> {
    let mut stream = stream?;
    let (mut output, mut buffer, deadline) = (Vec::new(), [0; 4096], Instant::now() + DEADLINE);
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
        let mut watched = [PollFd::new(stream.as_fd(), PollFlags::POLLIN)];
        match poll(&mut watched, timeout) {
            Err(Errno::EINTR) => continue,
            Ok(1..) if !left.is_zero() => {}
            Ok(_) | Err(_) => {
                let _ = child.kill();
                return None;
            }
        }
        match stream.read(&mut buffer) {
            Ok(0) | Err(_) => return Some(String::from_utf8_lossy(&output).into_owned()),
            Ok(length) if output.len() < max_bytes => {
                output.extend_from_slice(buffer.get(..length).unwrap_or_default())
            }
            // Further output is read and dropped, so that nft does not block on a full pipe.
            Ok(_) => {}
        }
    }
}

/// Explains why nft refused rules, from its error messages.
fn refusal(output: &str) -> String {
    // Earlier versions cannot combine raw parts of a packet with other values in one set.
    if output.contains("variable sized data types") {
        return "the installed nftables is too old; swarmd needs version 1.0.4 or newer".to_owned();
    }
    first_line(output)
}

fn first_line(output: &str) -> String {
    output
        .lines()
        .find(|line| !line.trim().is_empty())
        .unwrap_or("nft failed without a message")
        .trim()
        .to_owned()
}

#[cfg(test)]
#[test]
fn an_old_nftables_is_named_as_the_cause() {
    // nftables 1.0.2 prints this.
    let old =
        "/dev/stdin:7:34-45: Error: can not use variable sized data types (integer) in concat expressions\n";
    assert!(refusal(old).contains("1.0.4"));
    assert_eq!(
        refusal("\nError: Could not process rule: File exists\n"),
        "Error: Could not process rule: File exists"
    );
}
