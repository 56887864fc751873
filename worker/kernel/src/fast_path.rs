//! Keeps the programs that forward frames past the bridges of networks, and attaches them to devices.
//!
//! Devices keep their program while no daemon runs. The next daemon finds it there, and reuses its maps.

use crate::KernelError;
use crate::netlink::query::index_of;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::{CREATE, EXCLUSIVE};
use crate::netlink::wire::Messages;
use crate::netlink::{tc, wire};
use nix::errno::Errno;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::fd::AsRawFd;
use std::sync::{Arc, OnceLock};
use swarm_fast_path::{Amount, LoadedPrograms, Program, Traffic};
use swarm_netns::NetNs;
use swarm_overlay::Scope;

/// The programs of all networks.
#[derive(Default)]
pub struct FastPathPrograms {
    programs: Mutex<BTreeMap<Scope, Arc<Mutex<Program>>>>,
    /// The traffic of programs that are no longer in use.
    earlier: Mutex<Traffic>,
    /// The programs that were already loaded when this daemon first listed them.
    found: OnceLock<LoadedPrograms>,
}

impl FastPathPrograms {
    pub fn get(&self, scope: Scope) -> Option<Arc<Mutex<Program>>> {
        self.programs.lock().get(&scope).cloned()
    }

    pub fn put(&self, scope: Scope, program: Program) {
        self.programs.lock().insert(scope, Arc::new(Mutex::new(program)));
    }

    /// The network's program. `attached` is the id of the program at the network's VXLAN device. An earlier
    /// daemon may have loaded that program.
    pub fn get_or_adopt(&self, scope: Scope, attached: Option<u32>) -> Option<Arc<Mutex<Program>>> {
        if let Some(known) = self.get(scope) {
            return Some(known);
        }
        let loaded = self.found.get_or_init(LoadedPrograms::read);
        match loaded.open(attached?) {
            Ok(Some(program)) => self.put(scope, program),
            Ok(None) => return None,
            Err(error) => {
                tracing::debug!(%scope, %error, "replacing the fast path program of a previous daemon")
            }
        }
        self.get(scope)
    }

    /// Forgets a network's program. The kernel keeps it as long as a device uses it.
    pub fn forget(&self, scope: Scope) {
        let forgotten = self.programs.lock().remove(&scope);
        if let Some(traffic) = forgotten.and_then(|program| program.lock().traffic().ok()) {
            let mut earlier = self.earlier.lock();
            *earlier = [*earlier, traffic].into_iter().sum();
        }
    }

    /// The traffic that each port of a network has received over the fast path, by interface index. `None` if
    /// no program is known.
    pub fn received(&self, scope: Scope) -> Result<Option<BTreeMap<u32, Amount>>, KernelError> {
        Ok(self.get(scope).map(|program| program.lock().received()).transpose()?)
    }

    /// The traffic of all programs.
    pub fn traffic(&self) -> Traffic {
        let programs: Vec<_> = self.programs.lock().values().cloned().collect();
        let now = programs.iter().filter_map(|program| program.lock().traffic().ok());
        now.chain([*self.earlier.lock()]).sum()
    }
}

/// Tests in an empty namespace whether the kernel accepts the program. The error is a message for the user.
pub fn detect() -> Result<(), String> {
    let test = || -> Result<(), KernelError> {
        let (room, is_filtered) = (1, false);
        let program = Program::load(room, is_filtered)?;
        let mut route = NetlinkSocket::route()?;
        let loopback = index_of(&mut route, "lo")?.unwrap_or(1);
        attach(&mut route, loopback, &program)
    };
    match NetNs::unnamed().and_then(|namespace| namespace.run(test)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(error) => Err(KernelError::from(error).to_string()),
    }
}

/// Attaches the program to a device, in place of any other.
pub fn attach(route: &mut NetlinkSocket, index: u32, program: &Program) -> Result<(), KernelError> {
    match add_filter(route, index, program) {
        Err(error) if error.errno() == Some(Errno::EEXIST) => {
            detach(route, index)?;
            add_filter(route, index, program)
        }
        done => done,
    }
}

fn add_filter(route: &mut NetlinkSocket, index: u32, program: &Program) -> Result<(), KernelError> {
    let mut batch = Messages::default();
    batch.begin(tc::NEW_QDISC, CREATE | EXCLUSIVE, &tc::header(index, tc::INGRESS_HANDLE, tc::INGRESS, 0));
    batch.attr_text(tc::KIND, "ingress");
    batch.begin(
        tc::NEW_FILTER,
        CREATE | EXCLUSIVE,
        &tc::header(index, 0, tc::INGRESS_HANDLE, tc::EVERYTHING),
    );
    batch.attr_text(tc::KIND, "bpf");
    let options = batch.open(tc::OPTIONS);
    batch.attr_u32(tc::BPF_FD, program.fd().as_raw_fd().cast_unsigned());
    batch.attr_text(tc::BPF_NAME, "swarmd").attr_u32(tc::BPF_FLAGS, tc::BPF_DIRECT);
    batch.close(options);
    route.run_all(batch, "attach the fast path program")
}

pub fn detach(route: &mut NetlinkSocket, index: u32) -> Result<(), KernelError> {
    let mut batch = Messages::default();
    batch.begin(tc::DEL_QDISC, 0, &tc::header(index, 0, tc::INGRESS, 0));
    let absent = [Errno::ENOENT, Errno::EINVAL, Errno::ENODEV];
    route.run_ignoring(batch, &absent, "detach the fast path program")
}

/// The devices of the socket's namespace that have a queueing discipline for incoming frames. In a network's namespace only the fast path
/// needs one.
pub fn devices_with_programs(route: &mut NetlinkSocket) -> Result<Vec<u32>, KernelError> {
    let request = |m: &mut Messages| {
        m.begin(tc::GET_QDISC, 0, &tc::header(0, 0, 0, 0));
    };
    let answers = route.dump(request, "look for fast path programs")?;
    // `tcmsg` has the interface's index at byte 4, and the parent at byte 12.
    let is_ingress = |body: &[u8]| wire::u32_at(body, 12) == Some(tc::INGRESS);
    Ok(answers.iter().filter(|a| is_ingress(&a.body)).filter_map(|a| wire::u32_at(&a.body, 4)).collect())
}

/// The id of the program that is attached to a device.
pub fn attached_program(route: &mut NetlinkSocket, index: u32) -> Result<Option<u32>, KernelError> {
    let request = |m: &mut Messages| {
        m.begin(tc::GET_FILTER, 0, &tc::header(index, 0, tc::INGRESS_HANDLE, 0));
    };
    let answers = route.dump(request, "look for the fast path program")?;
    Ok(answers.iter().find_map(|answer| read_program(&answer.body)))
}

/// The program's id in a message about a filter. The attributes follow the 20 bytes of `tcmsg`.
pub fn read_program(body: &[u8]) -> Option<u32> {
    let options = wire::attr(body, 20, tc::OPTIONS)?;
    wire::u32_at(wire::attr(options, 0, tc::BPF_ID)?, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(body: Vec<u8>) {
            let _ = read_program(&body);
        }
    }
}
