//! The printed form of services, secrets and configs, for `inspect`. The JSON fields have Docker's names.

use super::gates::GateStatus;
use super::pretty::Lines;
use super::time::Time;
use super::{Object, View, plain, words};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::{Map, Value};
use swarm_model::{PublishMode, rfc3339};
use swarm_proto::v1;
use swarm_spec::{
    Amounts, EndpointSpec, Field, Port, PortProtocol, SecretOrConfigDocument, ServiceSpec, UpdateConfig,
};

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceObject {
    #[serde(rename = "ID")]
    id: String,
    version: Revision,
    created_at: String,
    updated_at: String,
    /// True if the manager left out what the caller's role may not read. `None` if its release does not report that.
    pub redacted: Option<bool>,
    spec: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_spec: Option<Value>,
    endpoint: ServiceEndpoint,
    #[serde(skip_serializing_if = "Option::is_none")]
    update_status: Option<UpdateStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    gate: Option<GateStatus>,
    #[serde(skip)]
    summary: String,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Revision {
    index: u64,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceEndpoint {
    spec: Value,
    /// With the numbers that the cluster has chosen.
    ports: Vec<Value>,
    #[serde(rename = "VirtualIPs")]
    virtual_ips: Vec<VirtualIp>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct VirtualIp {
    #[serde(rename = "NetworkID")]
    network_id: String,
    addr: String,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct UpdateStatus {
    state: String,
    message: String,
    started_at: String,
    /// Empty until the rollout ends.
    completed_at: String,
}

impl ServiceObject {
    pub fn new(service: v1::Service, spec: &ServiceSpec) -> Self {
        let ports = published_ports(&service, spec);
        let summary = service_summary(&service, spec, &ports);
        let virtual_ip = |vip: v1::ServiceAddress| VirtualIp { network_id: vip.network, addr: vip.address };
        Self {
            gate: GateStatus::of(&service),
            id: service.id,
            version: Revision { index: service.revision },
            created_at: rfc3339(service.created_ms),
            updated_at: rfc3339(service.updated_ms),
            redacted: service.is_redacted,
            spec: spec.to_json(),
            previous_spec: ServiceSpec::parse(&service.previous).ok().map(|previous| previous.to_json()),
            endpoint: ServiceEndpoint {
                spec: spec.endpoint.to_json(),
                ports: ports.iter().map(Port::to_json).collect(),
                virtual_ips: service.addresses.into_iter().map(virtual_ip).collect(),
            },
            update_status: service.update.map(update_status),
            summary,
        }
    }
}

fn update_status(update: v1::ServiceUpdate) -> UpdateStatus {
    UpdateStatus {
        state: update.phase,
        message: update.message,
        started_at: rfc3339(update.started_ms),
        completed_at: rfc3339(update.ended_ms),
    }
}

/// The ports of the routing mesh, and then those that only the nodes of the tasks open.
fn published_ports(service: &v1::Service, spec: &ServiceSpec) -> Vec<Port> {
    let on_hosts = spec.endpoint.ports.iter().filter(|port| port.mode == Some(PublishMode::Host));
    service.ports.iter().filter_map(mesh_port).chain(on_hosts.cloned()).collect()
}

fn mesh_port(publication: &v1::Publication) -> Option<Port> {
    let port = publication.port?;
    Some(Port {
        protocol: if port.protocol() == v1::Protocol::Udp { PortProtocol::Udp } else { PortProtocol::Tcp },
        target: u16::try_from(port.target).ok()?,
        published: u16::try_from(port.published).ok()?,
        mode: Some(PublishMode::Ingress),
        ..Port::showing(&["Protocol"])
    })
}

fn service_summary(service: &v1::Service, spec: &ServiceSpec, ports: &[Port]) -> String {
    let container = &spec.task.container;
    let mut lines = Lines::default();
    lines.put("ID", &service.id).put("Name", &service.name).put("Mode", spec.mode.name());
    lines.put("Running", service.running).put("Image", &container.image);
    lines.put("Entrypoint", container.command.join(" ")).put("Command", container.args.join(" "));
    lines.put("User", &container.user).put("Directory", &container.dir);
    lines.put("Health check", container.healthcheck.test.join(" "));
    lines.put("Constraints", spec.task.placement.constraints.join(", "));
    let resources = &spec.task.resources;
    lines.put("Limits", amounts(&resources.limits)).put("Reservations", amounts(&resources.reservations));
    lines.put("Update config", update_config(&spec.update));
    let port = |port: &Port| format!("{}->{}/{}", port.published, port.target, port.protocol.as_str());
    lines.put("Ports", list(ports.iter().map(port))).put("URLs", service.urls.join(", "));
    lines.put("Virtual IPs", list(service.addresses.iter().map(|vip| vip.address.clone())));
    lines.put(
        "Mounts",
        list(container.mounts.iter().map(|mount| format!("{}:{}", mount.source, mount.target))),
    );
    lines.put("Secrets", list(container.secrets.iter().map(|secret| secret.name.clone())));
    lines.put("Configs", list(container.configs.iter().map(|config| config.name.clone())));
    if let Some(update) = &service.update {
        lines.put("Update", words::capital(&update.phase)).put("Update message", &update.message);
    }
    if let Some(gate) = GateStatus::of(service) {
        lines.put("Gate", gate.line(swarm_os::now_ms())).put("Last log lines", &gate.output);
    }
    lines
        .put("Created", Time(service.created_ms).in_full())
        .put("Updated", Time(service.updated_ms).in_full());
    if !container.env.is_empty() {
        lines.heading("Environment");
    }
    let no_value = if service.is_redacted == Some(true) { "(redacted)" } else { "(no value)" };
    for entry in &container.env {
        let (name, value) = entry.split_once('=').unwrap_or((entry.as_str(), no_value));
        lines.indented(1, name, if value.is_empty() { "\"\"" } else { value });
    }
    lines.labels(&spec.labels).finish()
}

fn amounts(amounts: &Amounts) -> String {
    let cpus = (amounts.nano_cpus > 0).then(|| format!("{} CPUs", amounts.nano_cpus as f64 / 1e9));
    let memory =
        (amounts.memory_bytes > 0).then(|| format!("{} of memory", words::binary_size(amounts.memory_bytes)));
    list(cpus.into_iter().chain(memory))
}

/// Only the settings that the spec has.
fn update_config(config: &UpdateConfig) -> String {
    let settings = [
        config.order.map(|order| order.to_string()),
        config.parallelism.map(|count| format!("parallelism {count}")),
        config.failure_action.map(|action| format!("{action} on failure")),
    ];
    list(settings.into_iter().flatten())
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

impl View for ServiceObject {
    fn example() -> Self {
        Self {
            spec: all_fields::<ServiceSpec>(),
            previous_spec: Some(all_fields::<ServiceSpec>()),
            endpoint: ServiceEndpoint { spec: all_fields::<EndpointSpec>(), ..ServiceEndpoint::default() },
            update_status: Some(UpdateStatus::default()),
            gate: Some(GateStatus::default()),
            ..Self::default()
        }
    }
}

impl Object for ServiceObject {
    fn id(&self) -> &str {
        &self.id
    }

    fn pretty(&self) -> String {
        self.summary.clone()
    }
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SecretOrConfigObject {
    #[serde(rename = "ID")]
    id: String,
    version: Revision,
    created_at: String,
    updated_at: String,
    /// `Data` is a config's content in base64. A secret has no `Data`.
    spec: Value,
    #[serde(skip)]
    summary: String,
}

impl SecretOrConfigObject {
    pub fn new(kind: v1::SecretOrConfigKind, file: v1::ServiceFile) -> Self {
        let content = (kind == v1::SecretOrConfigKind::Config).then_some(file.data.as_slice());
        let mut spec = SecretOrConfigDocument::parse(&file.document).unwrap_or_default();
        spec.data = content.map(|content| Value::String(BASE64_STANDARD.encode(content)));
        spec.show(&["Labels"]);
        let (created_at, updated_at) = (rfc3339(file.created_ms), rfc3339(file.updated_ms));
        let mut lines = Lines::default();
        lines.put("ID", &file.id).put("Name", &file.name);
        lines.put("Created", Time(file.created_ms).in_full()).put("Updated", Time(file.updated_ms).in_full());
        lines.labels(&spec.labels);
        let summary = lines.finish() + &content.map(content_lines).unwrap_or_default();
        let version = Revision { index: file.revision };
        Self { id: file.id, version, created_at, updated_at, spec: spec.to_json(), summary }
    }
}

fn content_lines(content: &[u8]) -> String {
    let Ok(text) = std::str::from_utf8(content) else {
        return format!("Data:\n  ({} bytes of binary data)\n", content.len());
    };
    let lines: String = text.lines().map(|line| plain::line(&format!("  {line}")) + "\n").collect();
    format!("Data:\n{lines}")
}

impl View for SecretOrConfigObject {
    fn example() -> Self {
        Self { spec: all_fields::<SecretOrConfigDocument>(), ..Self::default() }
    }
}

impl Object for SecretOrConfigObject {
    fn id(&self) -> &str {
        &self.id
    }

    fn pretty(&self) -> String {
        self.summary.clone()
    }
}

/// An object with every field that a `T` can have. Lists are leaves, because a template cannot name their items.
fn all_fields<T: Field>() -> Value {
    let (mut paths, mut fields) = (Vec::new(), Map::new());
    T::collect_paths("", &mut paths);
    for path in &paths {
        add_field(&mut fields, path.split("[]").next().unwrap_or_default());
    }
    Value::Object(fields)
}

fn add_field(fields: &mut Map<String, Value>, path: &str) {
    let Some((name, rest)) = path.split_once('.') else {
        fields.insert(path.to_owned(), Value::Null);
        return;
    };
    if let Value::Object(inner) = fields.entry(name).or_insert_with(|| Value::Object(Map::new())) {
        add_field(inner, rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::template::Template;
    use serde_json::json;

    fn fill<V: View>(template: &str, view: &V) -> Option<String> {
        let template = Template::parse(template).unwrap();
        template.check(&serde_json::to_value(V::example()).unwrap()).ok()?;
        Some(template.fill(&serde_json::to_value(view).unwrap(), ""))
    }

    #[test]
    fn dockers_templates_read_a_service() {
        let container = json!({ "Image": "web:1", "Env": ["MODE=blue"] });
        let document = json!({ "Labels": { "a.b": "c" }, "TaskTemplate": { "ContainerSpec": container } });
        let spec = ServiceSpec::parse(&document.to_string()).unwrap();
        let service = ServiceObject::new(v1::Service::default(), &spec);
        for (template, expected) in [
            ("{{.Spec.TaskTemplate.ContainerSpec.Image}}", Some("web:1")),
            ("{{json .Spec.TaskTemplate.ContainerSpec.Env}}", Some(r#"["MODE=blue"]"#)),
            (r#"{{index .Spec.Labels "a.b"}}"#, Some("c")),
            ("{{.PreviousSpec.Mode.Replicated.Replicas}}{{.UpdateStatus.State}}", Some("")),
            ("{{.Spec.TaskTemplate.ContainerSpec.Mounts}}", Some("")),
            ("{{.Spec.TaskTemplate.Image}}", None),
        ] {
            assert_eq!(fill(template, &service).as_deref(), expected, "{template}");
        }
        assert!(service.pretty().contains("MODE: blue"), "{}", service.pretty());
    }

    #[test]
    fn summary_of_a_service_has_its_limits_and_update_config() {
        let task = json!({ "Resources": { "Limits": { "NanoCPUs": 500_000_000, "MemoryBytes": 64 << 20 } } });
        let update = json!({ "Order": "start-first", "FailureAction": "rollback" });
        let spec =
            ServiceSpec::parse(&json!({ "TaskTemplate": task, "UpdateConfig": update }).to_string()).unwrap();
        let summary = ServiceObject::new(v1::Service::default(), &spec).pretty();
        assert!(summary.contains("0.5 CPUs, 64MiB of memory"), "{summary}");
        assert!(summary.contains("start-first, rollback on failure"), "{summary}");
    }

    #[test]
    fn config_shows_its_data_and_secret_does_not() {
        let document = json!({ "Name": "a", "Data": "dGV4dA==" }).to_string();
        let file = v1::ServiceFile { document, data: b"text".into(), ..Default::default() };
        let config = SecretOrConfigObject::new(v1::SecretOrConfigKind::Config, file.clone());
        assert_eq!(fill("{{.Spec.Data}}", &config).unwrap(), "dGV4dA==");
        assert!(config.pretty().ends_with("Data:\n  text\n"), "{}", config.pretty());
        let secret = SecretOrConfigObject::new(v1::SecretOrConfigKind::Secret, file);
        assert_eq!(secret.spec, json!({ "Name": "a", "Labels": {} }));
        assert!(!secret.pretty().contains("text"));
    }
}
