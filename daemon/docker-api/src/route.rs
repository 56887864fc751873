//! Decides whether swarmd or the host's engine handles a request.

use crate::version;
use hyper::Method;
use percent_encoding::percent_decode_str;
use swarm_model::{ImageRef, SecretOrConfigKind};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// The engine handles it, and every byte is relayed.
    Engine,
    /// A request of an engine to our network plugin. An engine that knew the plugin's former socket sends it here.
    Plugin,
    Ours(Call),
}

/// A request that swarmd handles, or rewrites before the engine gets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    Ping,
    Version,
    Info,
    Events,
    InspectSwarm,
    InitSwarm,
    JoinSwarm,
    LeaveSwarm,
    UpdateSwarm,
    UnlockKey,
    UnlockSwarm,
    ListNodes,
    InspectNode(String),
    UpdateNode(String),
    RemoveNode(String),
    ListNetworks,
    InspectNetwork(String),
    CreateNetwork,
    RemoveNetwork(String),
    PruneNetworks,
    /// `connect` or `disconnect`.
    ChangeMember {
        network: String,
        action: &'static str,
    },
    CreateContainer,
    /// The engine's response names networks by their IDs.
    ReadContainers,
    CreateVolume,
    /// A client asks for the digest of an image that the cluster stores.
    ResolveImage(String),
    ListServices,
    InspectService(String),
    CreateService,
    UpdateService(String),
    RemoveService(String),
    ServiceLogs(String),
    ListTasks,
    InspectTask(String),
    TaskLogs(String),
    /// Files are secrets and configs.
    ListFiles(SecretOrConfigKind),
    InspectFile(SecretOrConfigKind, String),
    CreateFile(SecretOrConfigKind),
    UpdateFile(SecretOrConfigKind, String),
    RemoveFile(SecretOrConfigKind, String),
}

/// The decoded segments of `target`, which is a path with or without a version and a query.
pub fn path_words(target: &str) -> Vec<String> {
    let path = target.split('?').next().unwrap_or_default();
    let (_, path) = version::split(path);
    path.trim_start_matches('/')
        .trim_end_matches('/')
        .split('/')
        .map(|word| percent_decode_str(word).decode_utf8_lossy().into_owned())
        .collect()
}

pub fn route(method: &str, target: &str) -> Route {
    let words = path_words(target);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let method = Method::from_bytes(method.as_bytes()).unwrap_or_default();
    if matches!(words.as_slice(), [name] if is_plugin_call(name)) && method == Method::POST {
        return Route::Plugin;
    }
    call(&method, &words).map_or(Route::Engine, Route::Ours)
}

fn is_plugin_call(name: &str) -> bool {
    ["Plugin.", "NetworkDriver.", "IpamDriver."].iter().any(|protocol| name.starts_with(protocol))
}

fn call(method: &Method, words: &[&str]) -> Option<Call> {
    let (get, post) = (method == Method::GET || method == Method::HEAD, method == Method::POST);
    let delete = method == Method::DELETE;
    Some(match words {
        ["_ping"] if get => Call::Ping,
        ["version"] if get => Call::Version,
        ["info"] if get => Call::Info,
        ["events"] if get => Call::Events,
        ["swarm"] if get => Call::InspectSwarm,
        ["swarm", "init"] if post => Call::InitSwarm,
        ["swarm", "join"] if post => Call::JoinSwarm,
        ["swarm", "leave"] if post => Call::LeaveSwarm,
        ["swarm", "update"] if post => Call::UpdateSwarm,
        ["swarm", "unlockkey"] if get => Call::UnlockKey,
        ["swarm", "unlock"] if post => Call::UnlockSwarm,
        ["nodes"] if get => Call::ListNodes,
        ["nodes", node] if get => Call::InspectNode((*node).to_owned()),
        ["nodes", node, "update"] if post => Call::UpdateNode((*node).to_owned()),
        ["nodes", node] if delete => Call::RemoveNode((*node).to_owned()),
        ["networks"] if get => Call::ListNetworks,
        ["networks", "create"] if post => Call::CreateNetwork,
        ["networks", "prune"] if post => Call::PruneNetworks,
        ["networks", network] if get => Call::InspectNetwork((*network).to_owned()),
        ["networks", network] if delete => Call::RemoveNetwork((*network).to_owned()),
        ["networks", network, "connect"] if post => {
            Call::ChangeMember { network: (*network).to_owned(), action: "connect" }
        }
        ["networks", network, "disconnect"] if post => {
            Call::ChangeMember { network: (*network).to_owned(), action: "disconnect" }
        }
        ["containers", "create"] if post => Call::CreateContainer,
        ["containers", "json"] | ["containers", _, "json"] if get => Call::ReadContainers,
        ["volumes", "create"] if post => Call::CreateVolume,
        ["distribution", name @ .., "json"] if get && ImageRef::is_meant_by(&name.join("/")) => {
            Call::ResolveImage(name.join("/"))
        }
        ["services"] if get => Call::ListServices,
        ["services", "create"] if post => Call::CreateService,
        ["services", service] if get => Call::InspectService((*service).to_owned()),
        ["services", service] if delete => Call::RemoveService((*service).to_owned()),
        ["services", service, "update"] if post => Call::UpdateService((*service).to_owned()),
        ["services", service, "logs"] if get => Call::ServiceLogs((*service).to_owned()),
        ["tasks"] if get => Call::ListTasks,
        ["tasks", task] if get => Call::InspectTask((*task).to_owned()),
        ["tasks", task, "logs"] if get => Call::TaskLogs((*task).to_owned()),
        ["secrets", rest @ ..] => return file_call(method, SecretOrConfigKind::Secret, rest),
        ["configs", rest @ ..] => return file_call(method, SecretOrConfigKind::Config, rest),
        _ => return None,
    })
}

fn file_call(method: &Method, kind: SecretOrConfigKind, words: &[&str]) -> Option<Call> {
    Some(match (method.as_str(), words) {
        ("GET" | "HEAD", []) => Call::ListFiles(kind),
        ("POST", ["create"]) => Call::CreateFile(kind),
        ("GET" | "HEAD", [file]) => Call::InspectFile(kind, (*file).to_owned()),
        ("POST", [file, "update"]) => Call::UpdateFile(kind, (*file).to_owned()),
        ("DELETE", [file]) => Call::RemoveFile(kind, (*file).to_owned()),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ours(line: &str) -> Option<Call> {
        let (method, target) = line.split_once(' ').unwrap();
        match route(method, target) {
            Route::Ours(call) => Some(call),
            Route::Engine => None,
            Route::Plugin => panic!("{line}"),
        }
    }

    /// Requests as the clients 20.10 and 28.2 send them.
    #[test]
    fn swarm_requests_are_recognized() {
        for (line, call) in [
            ("HEAD /_ping", Call::Ping),
            ("GET /v1.41/info", Call::Info),
            ("GET /version", Call::Version),
            ("GET /v1.41/events?since=1797900629&until=1797900689", Call::Events),
            ("POST /v1.41/swarm/init", Call::InitSwarm),
            ("POST /v1.41/swarm/update?rotateWorkerToken=true&version=10", Call::UpdateSwarm),
            ("GET /v1.41/nodes/h2", Call::InspectNode("h2".into())),
            ("POST /v1.41/nodes/ftqu/update?version=15", Call::UpdateNode("ftqu".into())),
            ("DELETE /v1.41/nodes/h2?force=1", Call::RemoveNode("h2".into())),
            ("GET /v1.41/networks/a%20b?scope=swarm", Call::InspectNetwork("a b".into())),
            ("POST /v1.41/containers/create?name=att", Call::CreateContainer),
            ("GET /v1.41/containers/att/json", Call::ReadContainers),
            ("GET /v1.41/services?status=true", Call::ListServices),
            ("POST /v1.41/services/create", Call::CreateService),
            ("POST /v1.41/services/t0dd/update?version=38", Call::UpdateService("t0dd".into())),
            ("GET /v1.41/services/web2/logs?stdout=1&tail=all", Call::ServiceLogs("web2".into())),
            ("DELETE /v1.41/services/web", Call::RemoveService("web".into())),
            ("GET /distribution/cluster.invalid/a/b/json", Call::ResolveImage("cluster.invalid/a/b".into())),
            ("GET /v1.41/tasks/0izr", Call::InspectTask("0izr".into())),
            ("GET /v1.41/secrets?filters=%7B%7D", Call::ListFiles(SecretOrConfigKind::Secret)),
            ("POST /v1.41/configs/create", Call::CreateFile(SecretOrConfigKind::Config)),
            ("GET /v1.41/configs/c1", Call::InspectFile(SecretOrConfigKind::Config, "c1".into())),
            (
                "POST /v1.41/secrets/s1/update?version=9",
                Call::UpdateFile(SecretOrConfigKind::Secret, "s1".into()),
            ),
            ("DELETE /v1.41/secrets/s1", Call::RemoveFile(SecretOrConfigKind::Secret, "s1".into())),
        ] {
            assert_eq!(ours(line), Some(call), "{line}");
        }
    }

    #[test]
    fn other_requests_go_to_the_engine() {
        for line in [
            "POST /v1.41/containers/7a60/attach?stderr=1&stdout=1&stream=1",
            "POST /v1.41/containers/7a60/wait?condition=removed",
            "POST /v1.41/exec/9ab8/start",
            "GET /v1.41/containers/cdc2/logs?stdout=1",
            "POST /v1.41/build?t=swarm",
            "POST /session",
            "GET /v1.41/images/swarm/json",
            "GET /v1.41/distribution/busybox:lab/json",
            "GET /v1.41/volumes",
            "OPTIONS /v1.41/info",
            "GET /",
            " ",
        ] {
            assert_eq!(ours(line), None, "{line}");
        }
    }

    #[test]
    fn network_plugin_requests_are_recognized() {
        assert_eq!(route("POST", "/Plugin.Activate"), Route::Plugin);
        assert_eq!(route("POST", "/NetworkDriver.CreateEndpoint"), Route::Plugin);
        assert_eq!(route("GET", "/plugins"), Route::Engine);
    }
}
