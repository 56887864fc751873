//! Describes each request on the local socket in a few words, for the audit log `local.log`.
//!
//! Tokens, keys, passphrases, and a command's environment and arguments must not be logged, so each request lists what to log.
//! These requests are not written to the manager's audit log, because a host may be a manager only for some time.

use swarm_proto::v1 as pb;

/// A request that changes something and is therefore logged.
pub trait Audited {
    const METHOD: &'static str;
    fn summary(&self) -> String;
}

macro_rules! audited {
    ($($request:ident as $method:literal: |$binding:ident| $summary:expr;)+) => {
        $(impl Audited for pb::$request {
            const METHOD: &'static str = $method;
            fn summary(&self) -> String {
                let $binding = self;
                $summary
            }
        })+
    };
}

audited! {
    InitRequest as "Local/Init": |request| match request.force_new_cluster {
        true => "continue alone with the cluster of this host".to_owned(),
        false => with_address("a new cluster", &request.advertise_addr),
    };
    JoinRequest as "Local/Join": |request| format!("through {}", request.remote_addrs.join(", "));
    AskHostRequest as "Local/AskHost": |request| match request.question.as_ref().and_then(|question| question.kind.as_ref()) {
        Some(pb::question::Kind::Trace(trace)) => format!("trace from {} to {}", trace.from, trace.to),
        _ => String::new(),
    };
    LeaveRequest as "Local/Leave": |request| by_force("the cluster", request.force);
    RejoinRequest as "Local/Rejoin":
        |request| with_address(&format!("through {}", request.remote_addrs.join(", ")), &request.advertise_addr);
    UnlockRequest as "Local/Unlock": |_request| "this manager's files".to_owned();
    RestoreBegin as "Local/Restore": |request| with_address("a cluster from a backup", &request.advertise_addr);
    RunCreate as "Local/Run": |request| sandbox(&request.name, request.attachments.iter());
    AttachRequest as "Local/Attach": |request| sandbox(&request.name, request.attachment.iter());
    DetachRequest as "Local/Detach": |request| match request.network.as_str() {
        "" => format!("sandbox {}", request.reference),
        network => format!("sandbox {} from {network}", request.reference),
    };
    RemoveSandboxRequest as "Local/RemoveSandbox":
        |request| by_force(&format!("sandbox {}", request.reference), request.force);
    ConnectRequest as "Local/ConnectNetwork": |request| sandbox(&request.target, request.attachment.iter());
    DisconnectRequest as "Local/DisconnectNetwork":
        |request| by_force(&format!("sandbox {} from {}", request.target, request.network), request.force);
    CreateLocalNetworkRequest as "Local/CreateLocalNetwork":
        |request| format!("network {}", request.spec.as_ref().map_or("", |spec| &spec.name));
    RemoveLocalNetworkRequest as "Local/RemoveLocalNetwork": |request| format!("network {}", request.reference);
    PruneLocalNetworksRequest as "Local/PruneLocalNetworks":
        |_request| "networks of this host that nothing uses".to_owned();
}

fn with_address(what: &str, advertise: &str) -> String {
    match advertise {
        "" => what.to_owned(),
        advertise => format!("{what} at {advertise}"),
    }
}

fn by_force(what: &str, force: bool) -> String {
    format!("{what}{}", if force { " by force" } else { "" })
}

fn sandbox<'a>(name: &str, attachments: impl Iterator<Item = &'a pb::Attachment>) -> String {
    let name = if name.is_empty() { "without a name" } else { name };
    let networks: Vec<&str> = attachments.map(|attachment| attachment.network.as_str()).collect();
    match networks.as_slice() {
        [] => format!("sandbox {name}"),
        networks => format!("sandbox {name} on {}", networks.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_contain_no_secrets() {
        let canary = || "CANARY".to_owned();
        let summaries = [
            pb::JoinRequest { token: canary(), remote_addrs: vec!["h1:2377".into()], ..Default::default() }
                .summary(),
            pb::UnlockRequest { key: canary() }.summary(),
            pb::RestoreBegin { passphrase: canary(), ..Default::default() }.summary(),
            pb::RunCreate { name: "a".into(), command: vec![canary()], ..Default::default() }.summary(),
        ];
        assert_eq!(
            summaries,
            ["through h1:2377", "this manager's files", "a cluster from a backup", "sandbox a"]
        );
    }

    /// A new method must either be logged, or be listed in `read_only`.
    #[test]
    fn every_local_method_is_logged_or_read_only() {
        let mut logged = vec![
            pb::InitRequest::METHOD,
            pb::AskHostRequest::METHOD,
            pb::JoinRequest::METHOD,
            pb::LeaveRequest::METHOD,
            pb::RejoinRequest::METHOD,
            pb::UnlockRequest::METHOD,
            pb::RestoreBegin::METHOD,
            pb::RunCreate::METHOD,
            pb::AttachRequest::METHOD,
            pb::DetachRequest::METHOD,
            pb::RemoveSandboxRequest::METHOD,
            pb::ConnectRequest::METHOD,
            pb::DisconnectRequest::METHOD,
            pb::CreateLocalNetworkRequest::METHOD,
            pb::RemoveLocalNetworkRequest::METHOD,
            pb::PruneLocalNetworksRequest::METHOD,
        ];
        let read_only = ["Local/Info", "Local/ListSandboxes", "Local/GetSandbox", "Local/ListLocalNetworks"];
        let text = include_str!("../../../proto/proto/swarm/v1/local.proto");
        let methods = text.lines().filter_map(|line| line.trim().strip_prefix("rpc ")?.split('(').next());
        let mut methods: Vec<String> = methods.map(|method| format!("Local/{method}")).collect();
        methods.retain(|method| !read_only.contains(&method.as_str()));
        assert!(methods.len() > 8, "{methods:?}");
        methods.sort();
        logged.sort_unstable();
        assert_eq!(methods, logged);
    }
}
