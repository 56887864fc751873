//! `swarm-cni` attaches containers of other runtimes to the cluster's networks. Runtimes call it as a CNI
//! plugin if the variable CNI_COMMAND is set, and otherwise as a netavark plugin with a verb as the first
//! argument.
//!
//! Entry points:
//!
//! - `cni/`: the CNI plugin
//! - `netavark/`: the netavark plugin

mod cni;
mod container;
mod daemon;
mod netavark;
mod output;
mod ports;

use std::io::{self, Read, Write};
use std::process::ExitCode;
use swarm_model::escape_json;

/// A configuration has a few hundred bytes, or a few thousand with the results of many plugins.
const MAX_INPUT_BYTES: u64 = 1 << 20;

const USAGE: &str = "\
swarm-cni is called by container runtimes, not by hand.
CNI: install it as `swarm` where the runtime looks for plugins (/opt/cni/bin, on Debian /usr/lib/cni), and let
  `swarmctl network cni-config NETWORK -o /etc/cni/net.d/NETWORK.conflist` write the configuration.
Podman with netavark 1.6 or newer: install it as `swarm` in /usr/local/lib/netavark, then
  `podman network create --driver swarm NETWORK`.";

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    let invocation = match (std::env::var("CNI_COMMAND"), words.next()) {
        (Ok(command), _) => Invocation::Cni(command),
        (Err(_), Some(verb)) => Invocation::Netavark { verb, netns: words.next().unwrap_or_default() },
        (Err(_), None) => {
            let _ = writeln!(io::stderr(), "{USAGE}");
            return ExitCode::from(2);
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match (invocation, runtime) {
        (Invocation::Cni(command), Ok(runtime)) => runtime.block_on(cni::answer(&command, input)),
        (Invocation::Netavark { verb, netns }, Ok(runtime)) => {
            runtime.block_on(netavark::answer(&verb, &netns, input))
        }
        (Invocation::Cni(_), Err(e)) => Err(cni::cannot_start(&e)),
        (Invocation::Netavark { .. }, Err(e)) => Err(netavark::cannot_start(&e)),
    };
    let (text, code) = match &result {
        Ok(None) => return ExitCode::SUCCESS,
        Ok(Some(json)) => (json, ExitCode::SUCCESS),
        Err(json) => (json, ExitCode::FAILURE),
    };
    // If the runtime is gone, the exit code reports a failure. The runtime's DEL removes what was attached.
    let written = writeln!(io::stdout(), "{}", escape_json(&text.to_string()));
    if written.is_ok() { code } else { ExitCode::FAILURE }
}

enum Invocation {
    Cni(String),
    /// `netns` is the path of the network namespace.
    Netavark {
        verb: String,
        netns: String,
    },
}

/// Reads all of standard input.
fn input() -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::stdin().lock().take(MAX_INPUT_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_INPUT_BYTES {
        return Err(io::Error::other(format!("more than {MAX_INPUT_BYTES} bytes")));
    }
    Ok(bytes)
}
