//! Chooses the platform of an image from the nodes that can run it.

use crate::client::Client;
use crate::error::CliError;
use std::net::Ipv4Addr;
use swarm_model::{Constraint, IMAGES_LEVEL, Node, NodeProperty, Platform};
use swarm_proto::v1;
use swarm_spec::Placement;

/// The platforms of the nodes that can run images of the cluster, with Docker's names for architectures.
pub fn node_platforms(nodes: &[v1::Node]) -> Vec<Platform> {
    eligible_platforms(nodes, &Placement::default()).unwrap_or_default()
}

pub async fn check_runs_somewhere(client: &Client, image: &str, platform: &Platform) -> Result<(), CliError> {
    let platforms = eligible_platforms(&client.nodes().await?, &Placement::default())?;
    if platforms.iter().any(|node| platform.runs_on(node)) {
        return Ok(());
    }
    let cause =
        format!("image \"{image}\" is for {}, but the nodes are {}", name(platform), names(&platforms));
    Err(CliError::Failed(cause).with_help("build it with `--platform`"))
}

/// Returns the platform to build a service for, as `OS/ARCHITECTURE[/VARIANT]`. `offered` are the platforms that its build names, if any.
pub fn choose(
    service: &str,
    placement: &Placement,
    offered: &[String],
    nodes: &[v1::Node],
) -> Result<String, CliError> {
    let eligible = eligible_platforms(nodes, placement)?;
    let required = placement
        .platforms
        .first()
        .map(|one| Platform { os: one.os.clone(), architecture: one.architecture.clone() });
    if eligible.is_empty() {
        return match (offered, &required) {
            ([only], _) => Ok(only.clone()),
            (_, Some(required)) => Ok(name(required)),
            _ => Err(CliError::Failed(format!(
                "the nodes of service \"{service}\" report no container engine, so their platform is unknown"
            ))
            .with_help("start Docker on them, or set the service's `platform`")),
        };
    }
    let allowed =
        eligible.iter().filter(|node| required.as_ref().is_none_or(|required| required.runs_on(node)));
    let fitting: Vec<String> = if offered.is_empty() {
        allowed.map(name).collect()
    } else {
        offered.iter().filter(|text| allowed.clone().any(|node| parse(text).runs_on(node))).cloned().collect()
    };
    match fitting.as_slice() {
        [only] => Ok(only.clone()),
        [] => {
            let wanted = if offered.is_empty() { names(required.as_slice()) } else { offered.join(", ") };
            let cause = format!(
                "service \"{service}\" would be built for {wanted}, but its nodes are {}",
                names(&eligible)
            );
            Err(CliError::Failed(cause).with_help("correct `platform` or `build.platforms`, or remove them"))
        }
        several => {
            let cause = format!(
                "service \"{service}\" can run on {}, but an image has one platform",
                several.join(" and ")
            );
            Err(CliError::Failed(cause).with_help("set the service's `platform`"))
        }
    }
}

/// Ignores the variant. An architecture alone is for Linux.
pub fn parse(text: &str) -> Platform {
    let (os, rest) = text.split_once('/').unwrap_or(("linux", text));
    let architecture = rest.split_once('/').map_or(rest, |(architecture, _)| architecture);
    Platform { os: os.to_owned(), architecture: architecture.to_owned() }
}

pub fn name(platform: &Platform) -> String {
    format!("{}/{}", platform.os, platform.architecture)
}

fn names(platforms: &[Platform]) -> String {
    platforms.iter().map(name).collect::<Vec<_>>().join(", ")
}

/// Nodes that are down count, so that an outage does not change the choice. If no node satisfies the placement yet, all nodes count.
/// The list is empty if only nodes without an engine satisfy the constraints.
fn eligible_platforms(listed: &[v1::Node], placement: &Placement) -> Result<Vec<Platform>, CliError> {
    let mut constraints: Vec<Constraint> =
        placement.constraints.iter().filter_map(|text| text.parse().ok()).collect();
    // A deployer sees neither the addresses nor the labels of nodes.
    if listed.iter().any(|node| node.addr.is_empty()) {
        use NodeProperty::{Address, EngineLabel, Label};
        constraints.retain(|constraint| !matches!(constraint.property, Address | Label(_) | EngineLabel(_)));
    }
    let mut nodes: Vec<Node> =
        listed.iter().filter(|node| node.engine.is_some()).filter_map(to_model).collect();
    let is_eligible =
        |node: &Node| !node.is_drained() && constraints.iter().all(|constraint| constraint.allows(node));
    if nodes.iter().any(is_eligible) {
        nodes.retain(is_eligible);
    } else if !constraints.is_empty() && listed.iter().filter_map(to_model).any(|node| is_eligible(&node)) {
        return Ok(Vec::new());
    }
    if nodes.is_empty() {
        return Err(CliError::Failed("no node has a container engine".into())
            .with_help("install Docker on the nodes"));
    }
    let mut platforms: Vec<Platform> =
        nodes.iter().filter(|node| node.features >= IMAGES_LEVEL).map(platform_of).collect();
    platforms.sort_by_key(name);
    platforms.dedup();
    if platforms.is_empty() {
        let cause = format!(
            "images of the cluster require feature level {IMAGES_LEVEL}, but no eligible node has it"
        );
        return Err(CliError::Failed(cause).with_help("upgrade swarmd on the nodes"));
    }
    Ok(platforms)
}

/// Fills in the addresses that a deployer does not see.
fn to_model(node: &v1::Node) -> Option<Node> {
    let mut node = node.clone();
    for addr in [&mut node.addr, &mut node.data_path_addr].into_iter().filter(|addr| addr.is_empty()) {
        *addr = Ipv4Addr::UNSPECIFIED.to_string();
    }
    node.try_into().ok()
}

fn platform_of(node: &Node) -> Platform {
    Platform {
        os: NodeProperty::Os.of(node).into(),
        architecture: NodeProperty::Architecture.of(node).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node as a deployer sees it.
    fn node(architecture: &str) -> v1::Node {
        v1::Node {
            id: "4tk0qf1n8p0i5x5zvnz4y6v8r".into(),
            hostname: architecture.into(),
            role: v1::Role::Worker.into(),
            availability: v1::Availability::Active.into(),
            features: IMAGES_LEVEL,
            status: Some(v1::NodeStatus { state: v1::NodeState::Ready.into(), ..Default::default() }),
            engine: Some(v1::Engine {
                os: "linux".into(),
                architecture: architecture.into(),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    fn chosen(nodes: &[v1::Node], constraint: &str, offered: &[&str]) -> String {
        let placement = Placement { constraints: vec![constraint.into()], ..Placement::default() };
        let offered: Vec<String> = offered.iter().map(ToString::to_string).collect();
        choose("web", &placement, &offered, nodes).unwrap_or_else(|error| error.to_string())
    }

    #[test]
    fn mixed_cluster_needs_a_platform_or_a_visible_constraint() {
        let nodes = [node("x86_64"), node("aarch64")];
        assert!(chosen(&nodes, "node.labels.a!=b", &[]).contains("linux/amd64 and linux/arm64"));
        assert_eq!(chosen(&nodes, "node.hostname==aarch64", &[]), "linux/arm64");
        assert_eq!(chosen(&nodes, "", &["linux/amd64/v3", "linux/s390x"]), "linux/amd64/v3");
        assert!(chosen(&nodes, "", &["linux/s390x"]).contains("but its nodes are"));
    }

    #[test]
    fn service_on_a_node_without_an_engine_needs_a_platform() {
        let nodes = [node("x86_64"), v1::Node { engine: None, ..node("aarch64") }];
        assert!(chosen(&nodes, "node.hostname==aarch64", &[]).contains("platform is unknown"));
        assert_eq!(chosen(&nodes, "node.hostname==aarch64", &["linux/arm64"]), "linux/arm64");
    }

    #[test]
    fn drained_and_old_nodes_do_not_count() {
        let drained = v1::Node { availability: v1::Availability::Drain.into(), ..node("aarch64") };
        let old = v1::Node { features: IMAGES_LEVEL - 1, ..node("riscv64") };
        assert_eq!(chosen(&[node("x86_64"), drained, old.clone()], "", &[]), "linux/amd64");
        assert!(chosen(&[old], "", &[]).contains("require feature level"));
    }
}
