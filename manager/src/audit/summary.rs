//! Describes each audited request in a few words. The description is written by hand for each type of request, so that
//! a field gets into the log only on purpose, and a secret never does.

use swarm_proto::v1;

pub trait AuditSummary {
    fn audit_summary(&self) -> String;

    /// `None` if the request opens no stream.
    fn stream_kind(&self) -> Option<super::StreamKind> {
        None
    }
}

/// Maximum number of objects of one request that are listed by name. For the others, only their number is given.
pub const MAX_NAMED: usize = 5;

/// `a, b, c, d, e and 2 more`.
fn list<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let count = names.len();
    let named: Vec<&str> = names.take(MAX_NAMED).collect();
    let more = count.saturating_sub(MAX_NAMED);
    let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
    format!("{}{rest}", named.join(", "))
}

/// ` rack=7 zone=b`, with a leading space, or nothing if there are no labels.
fn pairs(map: &std::collections::BTreeMap<String, String>) -> String {
    let named: String =
        map.iter().take(MAX_NAMED).map(|(key, value)| format!(" {}", pair(key, value))).collect();
    match map.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// In quotes if it has spaces, commas or quotes, so that a label cannot look like another change.
fn pair(key: &str, value: &str) -> String {
    let text = format!("{key}={value}");
    let is_plain = |c: char| !c.is_whitespace() && !matches!(c, ',' | '"' | '\\');
    if text.chars().all(is_plain) { text } else { format!("{text:?}") }
}

fn role(number: i32) -> &'static str {
    match v1::Role::try_from(number) {
        Ok(v1::Role::Worker) => "worker",
        Ok(v1::Role::Manager) => "manager",
        Ok(v1::Role::Unspecified) | Err(_) => "",
    }
}

/// The token is left out, because it is a secret. `join-token ls` shows which token was used.
impl AuditSummary for v1::IssueRequest {
    fn audit_summary(&self) -> String {
        format!("node {} at {}", self.hostname, self.addr)
    }
}

impl AuditSummary for v1::RenewRequest {
    fn audit_summary(&self) -> String {
        String::new()
    }
}

impl AuditSummary for v1::RenewExpiredRequest {
    fn audit_summary(&self) -> String {
        "an expired certificate".into()
    }
}

impl AuditSummary for v1::UpdateClusterRequest {
    fn audit_summary(&self) -> String {
        let duration = |name: &str, value: Option<u64>| value.map(|ms| format!("{name} {ms} ms"));
        let count = |name: &str, value: Option<u64>| value.map(|count| format!("{name} {count}"));
        let named = [
            duration("certificate expiry", self.cert_expiry_ms),
            duration("grace", self.cert_grace_ms),
            duration("heartbeat", self.heartbeat_ms),
            duration("reschedule after", self.reschedule_after_ms),
            duration("key rotation", self.key_rotation_ms),
            count("snapshot interval", self.snapshot_interval),
            count("old snapshots", self.max_snapshots.map(u64::from)),
            count("log entries kept", self.log_entries_kept),
            self.task_history.map(|limit| format!("task history {limit}")),
            self.is_scheduling_paused
                .map(|is_paused| format!("{} scheduling", if is_paused { "pause" } else { "resume" })),
            (!self.added_addr_pools.is_empty()).then(|| {
                format!("add address pools {}", list(self.added_addr_pools.iter().map(String::as_str)))
            }),
            self.encrypts.map(|is_on| format!("encryption {}", if is_on { "on" } else { "off" })),
            count("encryption port", self.encryption_port.map(u64::from)),
            count("image storage in bytes", self.image_storage_bytes),
            duration("image retention", self.image_retention_ms),
            self.http.as_ref().map(http_settings).filter(|summary| !summary.is_empty()),
        ];
        named.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

/// The URLs are secrets.
impl AuditSummary for v1::UpdateNotificationsRequest {
    fn audit_summary(&self) -> String {
        let change = |name: &str, url: &Option<String>| {
            url.as_ref().map(|url| format!("{} the {name}", if url.is_empty() { "remove" } else { "set" }))
        };
        let changes = [change("webhook", &self.webhook), change("monitor", &self.monitor)];
        changes.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

/// Leaves out the directory, whose URL can contain a token, and the root, which can contain a key by mistake.
fn http_settings(change: &v1::HttpSettingsChange) -> String {
    let items = |given: &v1::TextList| list(given.items.iter().map(String::as_str));
    let named = [
        change.acme_directory.is_some().then(|| "ACME directory".to_owned()),
        change.acme_root.is_some().then(|| "ACME root".to_owned()),
        change.acme_email.as_ref().map(|email| format!("ACME email {email:?}")),
        change.http_port.map(|port| format!("HTTP port {port}")),
        change.https_port.map(|port| format!("HTTPS port {port}")),
        change.trusted_proxies.as_ref().map(|given| format!("trusted proxies [{}]", items(given))),
        change.edge_constraints.as_ref().map(|given| format!("edge constraints [{}]", items(given))),
    ];
    named.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

impl AuditSummary for v1::RenewCertificateRequest {
    fn audit_summary(&self) -> String {
        format!("certificate of {}", self.host)
    }
}

impl AuditSummary for v1::ReuseImageRequest {
    fn audit_summary(&self) -> String {
        format!("image {}", self.reference)
    }
}

impl AuditSummary for v1::RemoveImageRequest {
    fn audit_summary(&self) -> String {
        format!("image {}", self.image)
    }
}

impl AuditSummary for tonic::Streaming<v1::CommitReleaseRequest> {
    fn audit_summary(&self) -> String {
        "release".to_owned()
    }
}

impl AuditSummary for v1::BeginReleaseRequest {
    fn audit_summary(&self) -> String {
        match self.restores {
            0 => format!("stack {}", self.stack),
            number => format!("stack {} back to release {number}", self.stack),
        }
    }
}

impl AuditSummary for v1::FailReleaseRequest {
    fn audit_summary(&self) -> String {
        format!("release {} of stack {}", self.number, self.stack)
    }
}

impl AuditSummary for v1::RemoveReleaseRequest {
    fn audit_summary(&self) -> String {
        format!("release {} of stack {}", self.number, self.stack)
    }
}

impl AuditSummary for v1::RotateRootRequest {
    fn audit_summary(&self) -> String {
        if self.ca_cert.is_empty() { "a new root CA".into() } else { "a root CA that was given".into() }
    }
}

impl AuditSummary for v1::GetJoinTokenRequest {
    fn audit_summary(&self) -> String {
        format!("show the {} token", role(self.role))
    }
}

impl AuditSummary for v1::RotateJoinTokenRequest {
    fn audit_summary(&self) -> String {
        format!("the {} token", role(self.role))
    }
}

impl AuditSummary for v1::CreateJoinTokenRequest {
    fn audit_summary(&self) -> String {
        let labels = pairs(&self.labels);
        let uses = match self.uses {
            0 => "any number of uses".to_owned(),
            uses => format!("uses {uses}"),
        };
        let ttl = match self.ttl_ms {
            0 => "no end".to_owned(),
            ttl => format!("ttl {ttl} ms"),
        };
        format!("{} token, {uses}, {ttl}{labels}", role(self.role))
    }
}

impl AuditSummary for v1::RevokeJoinTokenRequest {
    fn audit_summary(&self) -> String {
        format!("token {}", self.reference)
    }
}

impl AuditSummary for v1::CreateUserRequest {
    fn audit_summary(&self) -> String {
        let role = match v1::UserRole::try_from(self.role) {
            Ok(v1::UserRole::Viewer) => "viewer",
            Ok(v1::UserRole::Operator) => "operator",
            Ok(v1::UserRole::Admin) => "admin",
            Ok(v1::UserRole::Deployer) => "deployer",
            Ok(v1::UserRole::Unspecified) | Err(_) => "",
        };
        let stack =
            self.grants.as_ref().map(|grants| format!(" of stack {}", grants.stack)).unwrap_or_default();
        format!("user {} as {role}{stack}", self.name)
    }
}

impl AuditSummary for v1::RenewUserRequest {
    fn audit_summary(&self) -> String {
        format!("user {}", self.reference)
    }
}

impl AuditSummary for v1::UpdateUserRequest {
    fn audit_summary(&self) -> String {
        let mut summary = format!("user {}", self.reference);
        for (sign, grants) in [('+', &self.added), ('-', &self.revoked)] {
            let Some(v1::Grants { stack: _, exec, networks, ports, volumes, hosts }) = grants else {
                continue;
            };
            summary.extend(exec.then(|| format!(" {sign}exec")));
            for (kind, values) in
                [("network", networks), ("port", ports), ("volume", volumes), ("host", hosts)]
            {
                summary.extend(values.iter().map(|value| format!(" {sign}{}", pair(kind, value))));
            }
        }
        summary
    }
}

impl AuditSummary for v1::RemoveUserRequest {
    fn audit_summary(&self) -> String {
        format!("user {}", self.reference)
    }
}

impl AuditSummary for v1::UpdateNodeRequest {
    fn audit_summary(&self) -> String {
        let new_role = match role(self.role) {
            "" => String::new(),
            name => format!(" role={name}"),
        };
        let availability = match v1::Availability::try_from(self.availability) {
            Ok(v1::Availability::Active) => " availability=active",
            Ok(v1::Availability::Pause) => " availability=pause",
            Ok(v1::Availability::Drain) if self.keeps_stuck_tasks => " availability=drain keeps-stuck-tasks",
            Ok(v1::Availability::Drain) => " availability=drain",
            Ok(v1::Availability::Unspecified) | Err(_) => "",
        };
        let removed: Vec<String> = self.labels_remove.iter().map(|label| format!("-{label}")).collect();
        let removed_labels = if removed.is_empty() {
            String::new()
        } else {
            format!(" {}", list(removed.iter().map(String::as_str)))
        };
        let reboot = if self.prepares_reboot { " prepares-reboot" } else { "" };
        format!(
            "node {}{new_role}{availability}{reboot}{}{removed_labels}",
            self.reference,
            pairs(&self.labels_add)
        )
    }
}

impl AuditSummary for v1::AskNodeRequest {
    fn audit_summary(&self) -> String {
        match self.question.as_ref().and_then(|question| question.kind.as_ref()) {
            Some(v1::question::Kind::Trace(trace)) => {
                format!("trace from {} to {} on node {}", trace.from, trace.to, self.reference)
            }
            _ => format!("node {}", self.reference),
        }
    }
}

impl AuditSummary for v1::RemoveNodeRequest {
    fn audit_summary(&self) -> String {
        format!("node {}{}", self.reference, if self.force { " by force" } else { "" })
    }
}

impl AuditSummary for v1::CreateNetworkRequest {
    fn audit_summary(&self) -> String {
        format!("network {}", self.spec.as_ref().map_or("", |spec| &spec.name))
    }
}

impl AuditSummary for v1::UpdateNetworkRequest {
    fn audit_summary(&self) -> String {
        format!("network {}, add subnet {}", self.reference, self.added_subnet)
    }
}

impl AuditSummary for v1::RemoveNetworkRequest {
    fn audit_summary(&self) -> String {
        format!("network {}", self.reference)
    }
}

impl AuditSummary for v1::PruneNetworksRequest {
    fn audit_summary(&self) -> String {
        "networks that nothing uses".to_owned()
    }
}

/// The passphrase is left out.
impl AuditSummary for v1::BackupRequest {
    fn audit_summary(&self) -> String {
        "the whole cluster, encrypted".to_owned()
    }
}

impl AuditSummary for v1::LeaveClusterRequest {
    fn audit_summary(&self) -> String {
        String::new()
    }
}

impl AuditSummary for v1::CreateEndpointsRequest {
    fn audit_summary(&self) -> String {
        let describe =
            |endpoint: &v1::NewEndpoint| format!("{} on network {}", endpoint.name, endpoint.network);
        let named: Vec<String> = self.endpoints.iter().map(describe).collect();
        format!("endpoints {}", list(named.iter().map(String::as_str)))
    }
}

impl AuditSummary for v1::ReleaseEndpointsRequest {
    fn audit_summary(&self) -> String {
        format!("endpoints {}", list(self.ids.iter().map(String::as_str)))
    }
}

impl AuditSummary for v1::NameEndpointRequest {
    fn audit_summary(&self) -> String {
        format!("endpoint {} is {}", self.id, self.name)
    }
}

impl AuditSummary for v1::LabelEndpointRequest {
    fn audit_summary(&self) -> String {
        format!("endpoint {}", self.id)
    }
}

impl AuditSummary for v1::JoinRaftRequest {
    fn audit_summary(&self) -> String {
        String::new()
    }
}

impl AuditSummary for v1::LeaveRaftRequest {
    fn audit_summary(&self) -> String {
        String::new()
    }
}

impl AuditSummary for v1::CreateServiceRequest {
    fn audit_summary(&self) -> String {
        format!("service {}", swarm_services::name_in(self.document.as_bytes()))
    }
}

impl AuditSummary for v1::UpdateServiceRequest {
    fn audit_summary(&self) -> String {
        format!(
            "service {}{}",
            self.reference,
            if self.rollback { " back to its previous version" } else { "" }
        )
    }
}

impl AuditSummary for v1::RemoveServiceRequest {
    fn audit_summary(&self) -> String {
        format!("service {}", self.reference)
    }
}

impl AuditSummary for v1::ResolveImageRequest {
    fn audit_summary(&self) -> String {
        format!("image {}", self.image)
    }
}

/// The changes have not arrived yet. The handler names those that it rejects.
impl AuditSummary for tonic::Streaming<v1::PlannedChange> {
    fn audit_summary(&self) -> String {
        "planned changes".to_owned()
    }
}

impl AuditSummary for v1::PlannedChange {
    fn audit_summary(&self) -> String {
        use v1::planned_change::Request;
        let (verb, object) = match &self.request {
            Some(Request::CreateNetwork(request)) => ("create", request.audit_summary()),
            Some(Request::CreateFile(request)) => ("create", request.audit_summary()),
            Some(Request::UpdateFile(request)) => ("update", request.audit_summary()),
            Some(Request::CreateService(request)) => ("create", request.audit_summary()),
            Some(Request::UpdateService(request)) => ("update", request.audit_summary()),
            Some(Request::RemoveService(request)) => ("remove", request.audit_summary()),
            Some(Request::RemoveFile(request)) => ("remove", request.audit_summary()),
            Some(Request::RemoveNetwork(request)) => ("remove", request.audit_summary()),
            None => return "an unknown change".to_owned(),
        };
        format!("{verb} {object}")
    }
}

impl AuditSummary for v1::JobRequest {
    fn audit_summary(&self) -> String {
        format!("job {}", self.reference)
    }
}

impl AuditSummary for v1::PromoteServiceRequest {
    fn audit_summary(&self) -> String {
        format!("service {}, version {}", self.reference, self.version)
    }
}

impl AuditSummary for v1::RebalanceServiceRequest {
    fn audit_summary(&self) -> String {
        format!("service {}{}", self.reference, if self.dry_run { " (dry run)" } else { "" })
    }
}

fn file_kind(number: i32) -> &'static str {
    match v1::SecretOrConfigKind::try_from(number) {
        Ok(v1::SecretOrConfigKind::Secret) => "secret",
        Ok(v1::SecretOrConfigKind::Config) => "config",
        Ok(v1::SecretOrConfigKind::Unspecified) | Err(_) => "secret or config",
    }
}

/// Has a leading space, or is empty.
fn data_source(released: Option<&v1::ReleasedData>) -> String {
    released.map(|from| format!(" from release {} of stack {}", from.number, from.stack)).unwrap_or_default()
}

impl AuditSummary for v1::CreateFileRequest {
    fn audit_summary(&self) -> String {
        let source = data_source(self.released_data.as_ref());
        format!("{} {}{source}", file_kind(self.kind), swarm_services::name_in(self.document.as_bytes()))
    }
}

impl AuditSummary for v1::UpdateFileRequest {
    fn audit_summary(&self) -> String {
        let source = data_source(self.released_data.as_ref());
        let part =
            if self.data.is_empty() && self.released_data.is_none() { "labels" } else { "labels and data" };
        format!("the {part} of {} {}{source}", file_kind(self.kind), self.reference)
    }
}

impl AuditSummary for v1::RemoveFileRequest {
    fn audit_summary(&self) -> String {
        format!("{} {}", file_kind(self.kind), self.reference)
    }
}

impl AuditSummary for v1::FetchFileRequest {
    fn audit_summary(&self) -> String {
        format!("secret or config {}", self.file)
    }
}

impl AuditSummary for v1::AdoptVolumesRequest {
    fn audit_summary(&self) -> String {
        match self.from.as_str() {
            "" => format!("volumes to node {}", self.node),
            from => format!("volumes from node {from} to node {}", self.node),
        }
    }
}

impl AuditSummary for v1::ForgetVolumeRequest {
    fn audit_summary(&self) -> String {
        match self.node.as_str() {
            "" => format!("volume {}", self.name),
            node => format!("volume {} on node {node}", self.name),
        }
    }
}

impl AuditSummary for v1::BackUpStackRequest {
    fn audit_summary(&self) -> String {
        format!("stack {}", self.stack)
    }
}

impl AuditSummary for v1::RestoreStackRequest {
    fn audit_summary(&self) -> String {
        let backup = if self.at.is_empty() { "its latest backups" } else { &self.at };
        format!("stack {} from {backup}{}", self.stack, if self.dry_run { ", as a dry run" } else { "" })
    }
}

impl AuditSummary for v1::RemoveBackupsRequest {
    fn audit_summary(&self) -> String {
        format!("backups {}", self.ids.join(", "))
    }
}

impl AuditSummary for v1::SetLockRequest {
    fn audit_summary(&self) -> String {
        match v1::Lock::try_from(self.lock) {
            Ok(v1::Lock::On) => "lock the managers' files",
            Ok(v1::Lock::Off) => "unlock the managers' files",
            Ok(v1::Lock::Rotate) => "another unlock key",
            Err(_) => "the lock of the managers' files",
        }
        .to_owned()
    }
}

impl AuditSummary for v1::GetUnlockKeyRequest {
    fn audit_summary(&self) -> String {
        "show the unlock key".to_owned()
    }
}

#[cfg(test)]
#[test]
fn label_cannot_look_like_another_change() {
    let update = |labels: &[(&str, &str)]| {
        let labels_add = labels.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        v1::UpdateNodeRequest { reference: "h1".into(), labels_add, ..Default::default() }.audit_summary()
    };
    assert_eq!(update(&[("note", "x role=manager")]), r#"node h1 "note=x role=manager""#);
    assert_eq!(update(&[("rack", "7"), ("zone", "b")]), "node h1 rack=7 zone=b");
    let many: Vec<(String, &str)> = (0..7).map(|number| (format!("l{number}"), "x")).collect();
    let many: Vec<(&str, &str)> = many.iter().map(|(key, value)| (key.as_str(), *value)).collect();
    assert!(update(&many).ends_with("l4=x and 2 more"));
}
