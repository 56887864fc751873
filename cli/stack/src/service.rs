//! Converts one service of a stack file to Docker's `ServiceSpec`.

use crate::build::{BuildPolicy, ImageSource};
use crate::container::container_spec;
use crate::fields::{Fields, Findings};
use crate::networks::{add_alias, attachments};
use crate::objects::{backed_up, with_namespace, without_dots};
use crate::relations::Relations;
use crate::scope::Scope;
use crate::stack::{IMAGE, StackService};
use crate::yaml::Entry;
use crate::{backups, deploy, devices, gates, keys, ports, routes};
use swarm_model::{Alias, DnsName};
use swarm_spec::{Driver, ServiceSpec, TaskTemplate};

/// The service has no dependencies yet: `relations::resolve` adds them.
pub fn read_service(entry: &Entry, scope: &Scope<'_>, findings: &Findings) -> (StackService, Relations) {
    let Entry { key, at, node } = entry;
    let fields = Fields::new(node, &keys::SERVICE, findings);
    let image = fields.text("image").unwrap_or_default().trim().to_owned();
    // `select_builds` reads this key.
    if fields.take("build").is_none() && image.is_empty() {
        findings.error(*at, format!("service \"{key}\" has no image; set `image` or `build`"));
    } else if image.is_empty() && fields.peek("image").is_some() && scope.build.policy != BuildPolicy::Always
    {
        // An unset variable must not turn a deploy from a registry into one of the working directory.
        findings.error(
            *at,
            format!("service \"{key}\" has an empty `image`; set it, remove it, or use `--build`"),
        );
    }
    if fields.text("pull_policy").as_deref() != Some("build") || fields.peek("build").is_none() {
        fields.ignore("pull_policy", "`--resolve-image` controls when a tag is resolved");
    }
    let name = without_dots(format!("{}_{key}", scope.inputs.stack), *at, findings);
    if name.parse::<DnsName>().is_err() {
        findings.error(
            *at,
            format!("invalid service name {name:?}: expected at most 63 letters, digits, '-' and '_'"),
        );
    }
    let mut spec = ServiceSpec { name: name.clone(), ..service_spec(key, &image, &fields, scope) };
    add_container_name(&fields, &mut spec);
    let relations = Relations::read(&fields);
    fields.finish();
    let source = ImageSource::Named;
    let client_paths = scope.client_paths.take();
    (
        StackService {
            at: *at,
            key: key.clone(),
            name,
            image,
            source,
            spec,
            depends_on: Vec::new(),
            client_paths,
        },
        relations,
    )
}

fn service_spec(key: &str, image: &str, fields: &Fields<'_>, scope: &Scope<'_>) -> ServiceSpec {
    let task = TaskTemplate {
        container: container_spec(image, fields, scope),
        networks: attachments(key, fields, scope),
        log_driver: fields.nested("logging", &keys::LOGGING, log_driver).unwrap_or_default(),
        ..TaskTemplate::showing(&["Networks", "Placement", "Resources"])
    };
    let mut spec = ServiceSpec { task, ..ServiceSpec::showing(&["EndpointSpec"]) };
    deploy::read(fields, &mut spec);
    devices::read(fields, &mut spec.task);
    spec.endpoint.ports = ports::read(fields.items("ports"), fields.findings);
    routes::read(fields, scope, &mut spec.labels);
    gates::read_hook(fields, scope, &mut spec.labels);
    backups::add_labels(&mut spec, backed_up(&scope.volumes), fields.findings);
    spec.labels = with_namespace(spec.labels, scope.inputs.stack);
    spec.labels.insert(IMAGE.to_owned(), image.to_owned());
    spec
}

fn log_driver(fields: &Fields<'_>) -> Driver {
    Driver {
        name: fields.text("driver").unwrap_or_default(),
        options: fields.labels("options"),
        ..Driver::showing(&["Name"])
    }
}

/// Other services use a container's name as a hostname, so it becomes an alias.
fn add_container_name(fields: &Fields<'_>, spec: &mut ServiceSpec) {
    let is_new = |name: &String| !name.is_empty() && !name.eq_ignore_ascii_case(&spec.name);
    let Some(name) = fields.text("container_name").filter(is_new) else { return };
    if name.parse::<Alias>().is_err() {
        return fields.ignore(
            "container_name",
            "the cluster names the containers, and this value is not a valid hostname",
        );
    }
    let mut is_added = false;
    for attachment in &mut spec.task.networks {
        is_added |= add_alias(attachment, &name);
    }
    if !is_added {
        fields.ignore(
            "container_name",
            "the cluster names the containers, and the service's network does not support aliases",
        );
    }
}
