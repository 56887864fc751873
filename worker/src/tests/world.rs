//! The host of one test: its namespaces and directories, and workers on it.

use super::manager::MockManager;
use crate::files::two_slots::TwoSlots;
use crate::{Dial, NodeAddresses, OuterDataPath, Worker, WorkerConfig, WorkerHandle};
use futures::future::BoxFuture;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::future::Future;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{Id, NodeId};
use swarm_netns::NetNs;
use swarm_proto::v1;
use tonic::transport::{Channel, Endpoint};

/// The longest time that a test may take.
const DEADLINE: Duration = Duration::from_secs(300);
const ADDRESS: &str = "192.0.2.1";

/// A node with a single address.
pub(super) fn addresses(ip: IpAddr) -> NodeAddresses {
    NodeAddresses { addr: ip, data_path_addr: ip, outer_data_path: OuterDataPath::default() }
}

/// Runs a test on a host of its own. Threads started by the test share its namespaces. When they have ended, everything in the namespaces
/// is gone. Needs root.
pub(super) fn on_a_host<F>(test: impl FnOnce(Host) -> F + Send + 'static)
where
    F: Future<Output = ()> + 'static,
{
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    let alone = std::thread::spawn(move || {
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect("this test needs root");
        mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
        swarm_netns::set_loopback_up().unwrap();
        for line in [
            "link add u0 type veth peer name u1",
            "link set u1 up",
            &format!("addr add {ADDRESS}/24 dev u0"),
            "link set u0 up",
        ] {
            shell(&format!("ip {line}"));
        }
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
        let done = runtime.block_on(async { tokio::time::timeout(DEADLINE, test(Host { dir: path })).await });
        runtime.shutdown_timeout(Duration::from_secs(5));
        done.expect("the test took too long");
    });
    let ended = alone.join();
    drop(dir);
    if let Err(panic) = ended {
        std::panic::resume_unwind(panic);
    }
}

/// Runs a shell line in the caller's namespaces, and returns what it printed.
pub(super) fn shell(line: &str) -> String {
    let output = Command::new("sh").args(["-c", line]).output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until `holds` is true, for at most a minute.
pub(super) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let poll = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(60), poll).await.is_ok(), "not in time: {what}");
}

pub(super) struct Host {
    dir: PathBuf,
}

/// The result of [`Host::attach_one`].
pub(super) struct Attached {
    pub(super) manager: MockManager,
    pub(super) worker: WorkerHandle,
    pub(super) path: PathBuf,
    pub(super) ns: NetNs,
}

/// Connections without TLS: mock managers have no certificates.
pub(super) struct PlainDial;

impl Dial for PlainDial {
    fn manager<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Result<Channel, String>> {
        Box::pin(async move {
            let endpoint = Endpoint::from_shared(format!("http://{addr}")).map_err(|e| e.to_string())?;
            endpoint.connect_timeout(Duration::from_secs(1)).connect().await.map_err(|e| e.to_string())
        })
    }
}

impl Host {
    pub(super) fn node() -> NodeId {
        Id::from_random([1; 16])
    }

    pub(super) fn path(&self) -> &Path {
        &self.dir
    }

    pub(super) fn config(&self, managers: &[&MockManager]) -> WorkerConfig {
        WorkerConfig {
            node: Self::node(),
            hostname: "mock".into(),
            version: "0".into(),
            state_dir: self.dir.join("state"),
            run_dir: self.dir.join("run"),
            addresses: addresses(ADDRESS.parse().unwrap()),
            data_path_port: 4789,
            seeds: managers.iter().map(|manager| manager.addr.clone()).collect(),
            resolv_conf: self.dir.join("resolv.conf"),
            docker: None,
            docker_api_socket: None,
            services: crate::ServicesMode::Off,
            is_locked: false,
            features: swarm_model::FEATURE_LEVEL,
            recent_log: String::new,
        }
    }

    pub(super) async fn worker(&self, managers: &[&MockManager]) -> WorkerHandle {
        Worker::start(self.config(managers), Arc::new(PlainDial)).await.unwrap()
    }

    /// Starts a manager with the network `net`, and a worker. Attaches the namespace `a` to the network.
    pub(super) async fn attach_one(&self) -> Attached {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let worker = self.worker(&[&manager]).await;
        let (path, ns) = self.make_netns("a");
        worker.attach(attach("a", &path, "net")).await.unwrap();
        Attached { manager, worker, path, ns }
    }

    /// Makes a namespace that is not swarmd's, with a name outside swarmd's directories.
    pub(super) fn make_netns(&self, name: &str) -> (PathBuf, NetNs) {
        let path = self.dir.join(name);
        let netns = NetNs::create(&path).unwrap();
        (path, netns)
    }

    /// The files in a directory of the run directory.
    pub(super) fn files_in(&self, directory: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.dir.join("run").join(directory)).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().into_string().unwrap()).collect()
    }

    /// Changes the file with the list of sandboxes, while the worker is stopped.
    pub(super) fn edit_sandboxes(&self, edit: impl FnOnce(String) -> String) {
        let (mut file, held) = TwoSlots::load(self.dir.join("state/worker/sandboxes")).unwrap();
        let text = String::from_utf8(held.unwrap()).unwrap();
        file.write(edit(text).as_bytes()).unwrap();
    }
}

pub(super) fn on(network: &str) -> v1::Attachment {
    v1::Attachment { network: network.into(), ..v1::Attachment::default() }
}

pub(super) fn attach(name: &str, netns: &Path, network: &str) -> v1::AttachRequest {
    v1::AttachRequest {
        name: name.into(),
        attachment: Some(on(network)),
        netns: netns.to_string_lossy().into_owned(),
        ..v1::AttachRequest::default()
    }
}

pub(super) fn create(name: &str, networks: &[&str]) -> v1::RunCreate {
    v1::RunCreate {
        name: name.into(),
        attachments: networks.iter().map(|network| on(network)).collect(),
        command: vec!["sleep".into(), "60".into()],
        ..v1::RunCreate::default()
    }
}

/// A process in a sandbox, started as the command line would do it; killed when dropped.
pub(super) struct Inside(std::process::Child);

impl Inside {
    pub(super) fn start(sandbox: &v1::Sandbox) -> Self {
        Self::enter(&NetNs::open(Path::new(&sandbox.netns)).unwrap())
    }

    pub(super) fn enter(netns: &NetNs) -> Self {
        Self(netns.run(|| Command::new("sleep").arg("300").spawn()).unwrap().unwrap())
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }

    pub(super) fn pid(&self) -> i32 {
        self.0.id().cast_signed()
    }

    pub(super) fn kill(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
