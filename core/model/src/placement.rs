//! On which nodes the tasks of a service can run.

use crate::node::text_enum;
use crate::plain::shorten;
use crate::platform::Platform;
use crate::platform::common_name;
use crate::typed::address_or_subnet;
use crate::{Node, REPLACES_LABEL_PREFIX, UnknownValue};
use alloc::borrow::Cow;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementRules {
    /// A node must satisfy all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constraints: Vec<Constraint>,
    /// The tasks are spread evenly over the values of the first property, within each value over those of the second, and so on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spread_over: Vec<NodeProperty>,
    /// The maximum number of the service's tasks on one node; `None` for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub most_on_node: Option<u32>,
    /// The platforms for which the image exists. Empty if that is not known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub platforms: Vec<Platform>,
}

/// A node attribute that constraints and preferences can refer to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NodeProperty {
    Id,
    Hostname,
    Address,
    Role,
    Os,
    Architecture,
    /// A label that an operator gave to the node.
    Label(String),
    /// A label in the configuration of the node's container engine.
    EngineLabel(String),
}

text_enum! {
    Comparison { Equal = "==", NotEqual = "!=" } expected "== or !="
}

/// As in `node.labels.disk == ssd`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    pub property: NodeProperty,
    pub comparison: Comparison,
    pub value: String,
}

/// The text is not a constraint, or names a property that nodes do not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid constraint {given:?}: expected {expected}")]
pub struct ConstraintError {
    pub given: String,
    pub expected: &'static str,
}

const EXPECTED_FORM: &str = "PROPERTY==VALUE or PROPERTY!=VALUE, as in node.labels.disk==ssd";
const EXPECTED_PROPERTIES: &str = "node.id, node.hostname, node.ip, node.role, node.platform.os, node.platform.arch, \
                          node.labels.NAME or engine.labels.NAME";
const EXPECTED_ROLE: &str = "manager or worker as the value of node.role";
const EXPECTED_ADDRESS: &str = "an address or a subnet as the value of node.ip";

impl FromStr for NodeProperty {
    type Err = ConstraintError;

    fn from_str(given: &str) -> Result<Self, ConstraintError> {
        let typed = given.trim();
        let property = match typed.to_ascii_lowercase().as_str() {
            "node.id" => Some(Self::Id),
            "node.hostname" => Some(Self::Hostname),
            "node.ip" => Some(Self::Address),
            "node.role" => Some(Self::Role),
            "node.platform.os" => Some(Self::Os),
            "node.platform.arch" => Some(Self::Architecture),
            _ => label_after("node.labels.", typed)
                .map(Self::Label)
                .or_else(|| label_after("engine.labels.", typed).map(Self::EngineLabel)),
        };
        property.ok_or_else(|| ConstraintError { given: shorten(given), expected: EXPECTED_PROPERTIES })
    }
}

/// The name of the label after `prefix`. The name is case-sensitive, the prefix is not.
fn label_after(prefix: &str, text: &str) -> Option<String> {
    let (head, label) = text.split_at_checked(prefix.len())?;
    (head.eq_ignore_ascii_case(prefix) && !label.is_empty()).then(|| label.to_string())
}

impl fmt::Display for NodeProperty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id => f.write_str("node.id"),
            Self::Hostname => f.write_str("node.hostname"),
            Self::Address => f.write_str("node.ip"),
            Self::Role => f.write_str("node.role"),
            Self::Os => f.write_str("node.platform.os"),
            Self::Architecture => f.write_str("node.platform.arch"),
            Self::Label(label) => write!(f, "node.labels.{label}"),
            Self::EngineLabel(label) => write!(f, "engine.labels.{label}"),
        }
    }
}

impl NodeProperty {
    /// True if only a node with an engine has it.
    pub fn is_of_engine(&self) -> bool {
        matches!(self, Self::Os | Self::Architecture | Self::EngineLabel(_))
    }

    /// Its value on a node. A missing label is the empty text.
    pub fn of<'n>(&self, node: &'n Node) -> Cow<'n, str> {
        let engine = node.engine.as_ref();
        let text = match self {
            Self::Id => return node.id.to_string().into(),
            Self::Address => return node.addr.to_string().into(),
            Self::Hostname => Some(node.hostname.as_str()),
            Self::Role => Some(node.role.as_str()),
            Self::Os => engine.map(|engine| engine.platform.os.as_str()),
            Self::Architecture => engine.map(|engine| common_name(&engine.platform.architecture)),
            Self::Label(label) => node.labels.get(label).map(String::as_str),
            Self::EngineLabel(label) => engine.and_then(|e| e.labels.get(label)).map(String::as_str),
        };
        text.unwrap_or_default().into()
    }
}

impl FromStr for Constraint {
    type Err = ConstraintError;

    fn from_str(given: &str) -> Result<Self, ConstraintError> {
        let error = |expected| ConstraintError { given: shorten(given), expected };
        let split_at = |comparison: Comparison| {
            let (property, value) = given.split_once(comparison.as_str())?;
            Some((property, comparison, value.trim()))
        };
        // If the text contains both operators, the first one is the comparison.
        let splits = [Comparison::Equal, Comparison::NotEqual].into_iter().filter_map(split_at);
        let (property, comparison, value) =
            splits.min_by_key(|(property, ..)| property.len()).ok_or_else(|| error(EXPECTED_FORM))?;
        let property: NodeProperty = property.parse().map_err(|_| error(EXPECTED_PROPERTIES))?;
        match property {
            _ if value.is_empty() => Err(error(EXPECTED_FORM)),
            NodeProperty::Role if value.parse::<crate::Role>().is_err() => Err(error(EXPECTED_ROLE)),
            NodeProperty::Address if address_or_subnet(value).is_none() => Err(error(EXPECTED_ADDRESS)),
            property => Ok(Self { property, comparison, value: value.to_string() }),
        }
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.property, self.comparison, self.value)
    }
}

impl Constraint {
    pub fn allows(&self, node: &Node) -> bool {
        let is_equal = match self.property {
            NodeProperty::Address => {
                address_or_subnet(&self.value).is_some_and(|subnet| subnet.contains(&node.addr))
            }
            NodeProperty::Architecture => {
                self.property.of(node).eq_ignore_ascii_case(common_name(&self.value))
            }
            _ => self.property.of(node).to_lowercase() == self.value.to_lowercase(),
        };
        match self.comparison {
            Comparison::Equal => is_equal || self.names_predecessor_of(node),
            Comparison::NotEqual => !is_equal,
        }
    }

    /// A service that is pinned to a lost node follows its data to the node that has replaced it.
    fn names_predecessor_of(&self, node: &Node) -> bool {
        let mut replaced =
            node.labels.iter().filter_map(|(key, id)| Some((key.strip_prefix(REPLACES_LABEL_PREFIX)?, id)));
        match self.property {
            NodeProperty::Hostname => {
                replaced.any(|(hostname, _)| hostname.eq_ignore_ascii_case(&self.value))
            }
            NodeProperty::Id => replaced.any(|(_, id)| id.eq_ignore_ascii_case(&self.value)),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Availability, Engine, Labels, NodeState, NodeStatus, Resources, Role};

    fn node() -> Node {
        Node {
            id: "4tk0qf1n8p0i5x5zvnz4y6v8r".parse().unwrap(),
            hostname: "db1.example".into(),
            role: Role::Worker,
            availability: Availability::Active,
            labels: Labels::from([("disk".into(), "SSD".into())]),
            addr: "10.88.0.7".parse().unwrap(),
            data_path_addr: "10.88.0.7".parse().unwrap(),
            version: "1".into(),
            status: NodeStatus { state: NodeState::Ready, message: String::new(), since_ms: 0 },
            manager: None,
            joined_ms: 0,
            revision: 1,
            features: 9,
            incarnation: None,
            engine: Some(Engine {
                version: "28.0".into(),
                platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
                resources: Resources::default(),
                labels: Labels::from([("rack".into(), "7".into())]),
                refuses_host_rights: false,
                config_networks: Default::default(),
                shares: Default::default(),
                is_disk_full: false,
                is_away: false,
            }),
            keeps_stuck_tasks: false,
            reboot_announced_ms: None,
            is_cut_off: false,
            tunnel: None,
            announced_stop: false,
            last_absence: None,
        }
    }

    #[test]
    fn constraints_compare_without_regard_to_case() {
        for (constraint, allowed) in [
            ("node.labels.disk == ssd", true),
            ("node.labels.disk==ssd", true),
            ("node.labels.disk != ssd", false),
            ("node.labels.Disk == ssd", false),
            ("node.labels.zone != a", true),
            ("NODE.HOSTNAME == DB1.example", true),
            ("node.role == Worker", true),
            ("node.role!=manager", true),
            ("node.ip == 10.88.0.0/24", true),
            ("node.ip == 010.088.000.000/24", true),
            ("node.ip != fd00:0:0:0::0:0:0:0/64", true),
            ("node.ip != 64:ff9b::010.0.0.0/104", true),
            ("node.ip != 10.88.0.7", false),
            ("node.platform.arch == amd64", true),
            ("node.platform.arch == x86_64", true),
            ("node.platform.os == Linux", true),
            ("engine.labels.rack == 7", true),
            ("engine.labels.rack == 8", false),
        ] {
            assert_eq!(constraint.parse::<Constraint>().unwrap().allows(&node()), allowed, "{constraint}");
        }
    }

    #[test]
    fn invalid_constraint_error_shows_the_expected_form() {
        for (given, said) in [
            ("node.labels.disk=ssd", "PROPERTY==VALUE"),
            ("node.labels.disk==", "PROPERTY==VALUE"),
            ("node.disk == ssd", "node.labels.NAME"),
            ("node.labels. == ssd", "node.labels.NAME"),
            ("node.role == leader", "manager or worker"),
            ("node.ip == here", "a subnet"),
            ("node.ip == 10.0.0.0/024", "a subnet"),
            ("node.ip == 0010.0.0.0/8", "a subnet"),
        ] {
            let error = given.parse::<Constraint>().unwrap_err().to_string();
            assert!(error.contains(said) && error.contains(given), "{error}");
        }
    }

    #[test]
    fn an_image_runs_where_the_platform_is_the_same_under_another_name() {
        let platform = |os: &str, architecture: &str| Platform {
            os: os.to_string(),
            architecture: architecture.to_string(),
        };
        let host = platform("linux", "aarch64");
        assert!(platform("linux", "arm64").runs_on(&host));
        assert!(platform("", "").runs_on(&host));
        assert!(!platform("linux", "amd64").runs_on(&host));
        assert!(!platform("windows", "arm64").runs_on(&host));
    }
}
