//! Devices of the host, and requests for GPUs.

use crate::fields::{self, Fields, Findings};
use crate::keys;
use crate::mounts::last_for_each_target;
use crate::yaml::{Node, Value};
use swarm_spec::{ALL_GPUS, Device, DeviceRequest, DiscreteResource, GenericResource, TaskTemplate};

const GPU: &str = "gpu";

/// Reads the service keys `devices` and `gpus`.
pub fn read(service: &Fields<'_>, task: &mut TaskTemplate) {
    let findings = service.findings;
    let listed = service.take("devices").map(Node::items).unwrap_or_default().iter();
    let listed = listed.filter_map(|item| Some((item.at, device(item, findings)?)));
    for device in last_for_each_target(listed, |device| &device.path_in_container, findings) {
        // For example, `nvidia.com/gpu=all`: a name of the Container Device Interface.
        if !device.path_on_host.starts_with('/') && device.path_on_host.contains('=') {
            let (driver, device_ids) = ("cdi".to_owned(), vec![device.path_on_host]);
            task.container.device_requests.push(DeviceRequest {
                driver,
                device_ids,
                ..DeviceRequest::default()
            });
        } else {
            task.container.devices.push(device);
        }
    }
    if let Some(Value::Text(_)) = service.peek("gpus").map(|node| &node.value) {
        let gpus = count(service, "gpus").map(|count| discrete(GPU.to_owned(), count));
        task.resources.reservations.generic.extend(gpus);
    } else {
        for item in service.items("gpus") {
            add_request(item, Some(GPU), task, findings);
        }
    }
}

/// Reads an item of `devices`, in the short or the long form.
fn device(item: &Node, findings: &Findings) -> Option<Device> {
    let [source, target, permissions] = match &item.value {
        Value::Map(_) => Fields::read_all(item, &keys::DEVICE, findings, |fields| {
            ["source", "target", "permissions"].map(|key| fields.text(key).unwrap_or_default())
        }),
        _ => {
            let text = fields::text(item, findings)?;
            split_short_form(&text).map(String::from)
        }
    };
    if source.is_empty() || !is_permissions(&permissions) {
        findings.error(item.at, "expected a device, such as `/dev/fuse` or `/dev/sda:/dev/xvda:rwm`");
        return None;
    }
    Some(Device {
        path_in_container: if target.is_empty() { source.clone() } else { target },
        path_on_host: source,
        cgroup_permissions: if permissions.is_empty() { "rwm".to_owned() } else { permissions },
        ..Device::default()
    })
}

/// Splits `HOST[:CONTAINER][:PERMISSIONS]`. Missing parts are empty.
fn split_short_form(text: &str) -> [&str; 3] {
    let parts: Vec<&str> = text.splitn(3, ':').collect();
    match *parts.as_slice() {
        [source, permissions] | [source, permissions, ""] if is_permissions(permissions) => {
            [source, "", permissions]
        }
        [source, target] => [source, target, ""],
        [source, target, permissions] => [source, target, permissions],
        _ => [text, "", ""],
    }
}

fn is_permissions(text: &str) -> bool {
    text.chars().all(|letter| "rwm".contains(letter))
}

fn count(fields: &Fields<'_>, key: &'static str) -> Option<i64> {
    fields.read(key, "a number or \"all\"", |text| match text {
        "all" => Some(ALL_GPUS),
        // `ALL_GPUS` is -1, the only negative count that is valid.
        _ => text.parse().ok().filter(|count| *count >= ALL_GPUS),
    })
}

pub fn discrete(kind: String, value: i64) -> GenericResource {
    let discrete = Some(DiscreteResource { kind, value, ..DiscreteResource::showing(&["Kind", "Value"]) });
    GenericResource { discrete, ..GenericResource::default() }
}

/// A plain number of GPUs becomes a generic resource, which Docker's client knows too. Other requests go to the engine as they are.
pub fn add_request(
    item: &Node,
    implied_capability: Option<&str>,
    task: &mut TaskTemplate,
    findings: &Findings,
) {
    let fields = Fields::new(item, &keys::DEVICE_REQUEST, findings);
    let mut capabilities = fields.texts("capabilities");
    if let Some(implied) = implied_capability
        && !capabilities.iter().any(|listed| listed == implied)
    {
        capabilities.push(implied.to_owned());
    }
    let (driver, device_ids) = (fields.text("driver").unwrap_or_default(), fields.texts("device_ids"));
    let options = fields.labels("options");
    let count = if device_ids.is_empty() {
        count(&fields, "count").unwrap_or(ALL_GPUS)
    } else {
        fields.ignore("count", "`device_ids` takes precedence");
        0
    };
    fields.finish();
    let is_plain_gpu_count = capabilities == [GPU]
        && matches!(driver.as_str(), "" | "nvidia")
        && device_ids.is_empty()
        && options.is_empty();
    if capabilities.is_empty() && driver.is_empty() {
        findings.note(item.at, "this device has no effect: it requires `capabilities`, such as `[gpu]`");
    } else if is_plain_gpu_count {
        task.resources.reservations.generic.push(discrete(GPU.to_owned(), count));
    } else {
        // The engine takes alternative sets of capabilities. A stack file has at most one set.
        let capabilities = if capabilities.is_empty() { Vec::new() } else { vec![capabilities] };
        task.container.device_requests.push(DeviceRequest {
            driver,
            count,
            device_ids,
            capabilities,
            options,
            ..DeviceRequest::default()
        });
    }
}
