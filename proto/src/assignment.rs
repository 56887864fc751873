//! Conversions of assignments and their parts.

use crate::cluster::{lineage, past};
use crate::convert::{
    CIDR, ConvertError, ID, IP, NAME, SOCKET, each, inner, inner_or_none, narrow, parse, parse_all, required,
};
use crate::encryption::unless_default;
use crate::enums::{enum_field, enum_field_or_none};
use crate::v1;
use std::net::Ipv4Addr;
use std::sync::Arc;
use swarm_model as model;
use v1::change::Change as WireChange;
use v1::manager_message::Message;

impl From<&model::ManagerPeer> for v1::ManagerPeer {
    fn from(peer: &model::ManagerPeer) -> Self {
        Self { node: peer.node.to_string(), addr: peer.addr.to_string() }
    }
}

impl TryFrom<v1::ManagerPeer> for model::ManagerPeer {
    type Error = ConvertError;

    fn try_from(peer: v1::ManagerPeer) -> Result<Self, ConvertError> {
        Ok(Self { node: parse("node", &peer.node, ID)?, addr: parse("addr", &peer.addr, SOCKET)? })
    }
}

impl From<&model::Peer> for v1::Peer {
    fn from(peer: &model::Peer) -> Self {
        Self {
            node: peer.node.to_string(),
            hostname: peer.hostname.clone(),
            data_path_addr: peer.data_path_addr.to_string(),
            is_drained: peer.is_drained,
            is_absent: peer.is_absent,
            answers_checks: peer.answers_checks,
        }
    }
}

impl TryFrom<v1::Peer> for model::Peer {
    type Error = ConvertError;

    fn try_from(peer: v1::Peer) -> Result<Self, ConvertError> {
        Ok(Self {
            node: parse("node", &peer.node, ID)?,
            hostname: peer.hostname,
            data_path_addr: parse("data_path_addr", &peer.data_path_addr, IP)?,
            is_drained: peer.is_drained,
            is_absent: peer.is_absent,
            answers_checks: peer.answers_checks,
        })
    }
}

impl From<&model::Member> for v1::Member {
    fn from(member: &model::Member) -> Self {
        Self {
            node: member.node.to_string(),
            addr: member.addr.to_string(),
            is_cut_off: member.is_cut_off,
            path_target: member.path_target.as_ref().map(Into::into),
            tunnel: member.tunnel.as_deref().map(Into::into),
        }
    }
}

impl TryFrom<v1::Member> for model::Member {
    type Error = ConvertError;

    fn try_from(member: v1::Member) -> Result<Self, ConvertError> {
        Ok(Self {
            node: parse("node", &member.node, ID)?,
            addr: parse("addr", &member.addr, SOCKET)?,
            is_cut_off: member.is_cut_off,
            path_target: inner_or_none("path_target", member.path_target)?,
            tunnel: inner_or_none("tunnel", member.tunnel)?.map(Box::new),
        })
    }
}

impl From<&model::PathTarget> for v1::PathTarget {
    fn from(target: &model::PathTarget) -> Self {
        Self { hostname: target.hostname.clone(), data_path_addr: target.data_path_addr.to_string() }
    }
}

impl TryFrom<v1::PathTarget> for model::PathTarget {
    type Error = ConvertError;

    fn try_from(target: v1::PathTarget) -> Result<Self, ConvertError> {
        Ok(Self {
            data_path_addr: parse("data_path_addr", &target.data_path_addr, IP)?,
            hostname: target.hostname,
        })
    }
}

impl From<&model::GossipKey> for v1::GossipKey {
    fn from(key: &model::GossipKey) -> Self {
        Self { generation: key.generation, secret: key.secret.0.to_vec() }
    }
}

impl TryFrom<v1::GossipKey> for model::GossipKey {
    type Error = ConvertError;

    fn try_from(key: v1::GossipKey) -> Result<Self, ConvertError> {
        let secret = <[u8; 32]>::try_from(key.secret.as_slice());
        let secret = secret.map_err(|_| ConvertError::new("secret", &"(not shown)", "32 bytes"))?;
        Ok(Self { generation: key.generation, secret: model::SecretBytes(secret) })
    }
}

impl From<&model::WorkerSettings> for v1::DriverDefaults {
    fn from(settings: &model::WorkerSettings) -> Self {
        let model::WorkerSettings {
            data_path_port,
            heartbeat_ms,
            lineage,
            roots,
            gossip_keys,
            feature_level,
            address_pools,
            encryption,
        } = settings;
        Self {
            data_path_port: (*data_path_port).into(),
            heartbeat_ms: *heartbeat_ms,
            epoch: lineage.epoch.as_u64(),
            past: past(lineage),
            roots: roots.clone(),
            gossip_keys: gossip_keys.iter().map(Into::into).collect(),
            feature_level: *feature_level,
            encryption: unless_default(*encryption),
            address_pools: address_pools.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<v1::DriverDefaults> for model::WorkerSettings {
    type Error = ConvertError;

    fn try_from(defaults: v1::DriverDefaults) -> Result<Self, ConvertError> {
        let data_path_port = narrow("data_path_port", defaults.data_path_port, "a port: 1024 to 49151")?;
        let lineage = lineage(defaults.epoch, &defaults.past);
        Ok(Self {
            data_path_port,
            heartbeat_ms: defaults.heartbeat_ms,
            lineage,
            // Everything except certificates is removed, because managers of earlier releases may include a
            // private key.
            roots: model::pem::certificates(&defaults.roots),
            gossip_keys: each("gossip_keys", defaults.gossip_keys)?,
            feature_level: defaults.feature_level,
            encryption: inner_or_none("encryption", defaults.encryption)?.unwrap_or_default(),
            address_pools: parse_all("address_pools", &defaults.address_pools, CIDR)?,
        })
    }
}

const IPV4: &str = "an IPv4 address";

fn retired_address(network: &model::NetworkId, ip: &Ipv4Addr, service: &str) -> v1::RetiredAddress {
    v1::RetiredAddress { network: network.to_string(), ip: ip.to_string(), service: service.into() }
}

impl TryFrom<v1::RetiredAddress> for model::RetiredAddress {
    type Error = ConvertError;

    fn try_from(retired: v1::RetiredAddress) -> Result<Self, ConvertError> {
        Ok(Self {
            network: parse("network", &retired.network, ID)?,
            ip: parse("ip", &retired.ip, IPV4)?,
            service: parse("service", &retired.service, NAME)?,
        })
    }
}

impl From<&model::StackService> for v1::StackService {
    fn from(service: &model::StackService) -> Self {
        Self {
            network: service.network.to_string(),
            id: service.id.to_string(),
            name: service.name.to_string(),
            stack: service.stack.clone(),
            aliases: service.aliases.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<v1::StackService> for model::StackService {
    type Error = ConvertError;

    fn try_from(service: v1::StackService) -> Result<Self, ConvertError> {
        let alias = |text: &String| parse("aliases", text, NAME).map(|model::Alias(name)| name);
        Ok(Self {
            network: parse("network", &service.network, ID)?,
            id: parse("id", &service.id, ID)?,
            name: parse("name", &service.name, NAME)?,
            aliases: service.aliases.iter().map(alias).collect::<Result<_, _>>()?,
            stack: service.stack,
        })
    }
}

pub(crate) fn without_tasks(assigned: &model::NodeAssignment) -> v1::CompleteAssignment {
    let retired = assigned.retired.iter().flat_map(|(network, all)| {
        all.iter().map(|(ip, service)| retired_address(network, ip, service.as_str()))
    });
    v1::CompleteAssignment {
        revision: assigned.revision,
        defaults: Some((&assigned.settings).into()),
        managers: assigned.managers.iter().map(Into::into).collect(),
        networks: assigned.networks.values().map(Into::into).collect(),
        endpoints: assigned.endpoints.values().map(Into::into).collect(),
        peers: assigned.peers.values().map(Into::into).collect(),
        members: assigned.members.values().map(Into::into).collect(),
        pairs: assigned.pairs.values().map(Into::into).collect(),
        tasks: Vec::new(),
        edge: assigned.edge.as_deref().map(Into::into),
        retired: retired.collect(),
        stack_services: assigned
            .stack_services
            .values()
            .flat_map(|all| all.values())
            .map(Into::into)
            .collect(),
        role: assigned.role.map_or(v1::Role::Unspecified, v1::Role::from).into(),
    }
}

impl From<&model::NodeAssignment> for v1::CompleteAssignment {
    /// Each task has its own copy of its spec, as releases below `SHARED_SPECS_LEVEL` expect.
    fn from(assigned: &model::NodeAssignment) -> Self {
        Self { tasks: assigned.tasks.values().map(Into::into).collect(), ..without_tasks(assigned) }
    }
}

impl TryFrom<v1::CompleteAssignment> for model::NodeAssignment {
    type Error = ConvertError;

    fn try_from(complete: v1::CompleteAssignment) -> Result<Self, ConvertError> {
        let networks: Vec<model::Network> = each("networks", complete.networks)?;
        let endpoints: Vec<model::Endpoint> = each("endpoints", complete.endpoints)?;
        let peers: Vec<model::Peer> = each("peers", complete.peers)?;
        let members: Vec<model::Member> = each("members", complete.members)?;
        let pairs: Vec<model::Pair> = each("pairs", complete.pairs)?;
        let tasks: Vec<model::AssignedTask> = each("tasks", complete.tasks)?;
        let retired: Vec<model::RetiredAddress> = each("retired", complete.retired)?;
        let stack_services: Vec<model::StackService> = each("stack_services", complete.stack_services)?;
        let mut assigned = Self {
            revision: complete.revision,
            settings: inner("defaults", complete.defaults)?,
            role: enum_field_or_none("role", complete.role)?,
            managers: each("managers", complete.managers)?,
            networks: networks.into_iter().map(|n| (n.id, n)).collect(),
            endpoints: endpoints.into_iter().map(|e| (e.id, e)).collect(),
            peers: peers.into_iter().map(|p| (p.node, p)).collect(),
            members: members.into_iter().map(|m| (m.node, m)).collect(),
            pairs: pairs.into_iter().map(|p| (p.node, p)).collect(),
            tasks: tasks.into_iter().map(|t| (t.id, t)).collect(),
            retired: Default::default(),
            stack_services: Default::default(),
            edge: inner_or_none("edge", complete.edge)?.map(Arc::new),
        };
        retired.into_iter().for_each(|retired| assigned.put_retired(retired));
        stack_services.into_iter().for_each(|service| assigned.put_stack_service(service));
        Ok(assigned)
    }
}

impl From<&model::Change> for v1::Change {
    fn from(change: &model::Change) -> Self {
        use model::Change;
        let change = match change {
            Change::PutNetwork(network) => WireChange::PutNetwork(network.into()),
            Change::DropNetwork(id) => WireChange::DropNetwork(id.to_string()),
            Change::PutEndpoint(endpoint) => WireChange::PutEndpoint(endpoint.into()),
            Change::DropEndpoint(id) => WireChange::DropEndpoint(id.to_string()),
            Change::PutPeer(peer) => WireChange::PutPeer(peer.into()),
            Change::DropPeer(id) => WireChange::DropPeer(id.to_string()),
            Change::Managers(managers) => {
                WireChange::Managers(v1::ManagerPeers { managers: managers.iter().map(Into::into).collect() })
            }
            Change::Settings(settings) => WireChange::Defaults(settings.into()),
            Change::Role(role) => WireChange::Role(v1::Role::from(*role).into()),
            Change::PutMember(member) => WireChange::PutMember(member.into()),
            Change::DropMember(id) => WireChange::DropMember(id.to_string()),
            Change::PutPair(pair) => WireChange::PutPair(pair.into()),
            Change::DropPair(id) => WireChange::DropPair(id.to_string()),
            Change::PutTask(task) => WireChange::PutTask(task.as_ref().into()),
            Change::DropTask(id) => WireChange::DropTask(id.to_string()),
            Change::PutRetired(model::RetiredAddress { network, ip, service }) => {
                WireChange::PutRetired(retired_address(network, ip, service.as_str()))
            }
            Change::DropRetired(network, ip) => WireChange::DropRetired(retired_address(network, ip, "")),
            Change::PutStackService(service) => WireChange::PutStackService(service.into()),
            Change::DropStackService(network, id) => WireChange::DropStackService(v1::StackService {
                network: network.to_string(),
                id: id.to_string(),
                ..Default::default()
            }),
            Change::Edge(edge) => WireChange::Edge(v1::EdgeChange { edge: edge.as_deref().map(Into::into) }),
        };
        Self { change: Some(change) }
    }
}

impl TryFrom<v1::Change> for model::Change {
    type Error = ConvertError;

    /// If this release does not know a kind of change, `change` is not set. This returns an error then, and
    /// the worker starts a new session.
    fn try_from(change: v1::Change) -> Result<Self, ConvertError> {
        Ok(match required("change", change.change)? {
            WireChange::PutNetwork(network) => Self::PutNetwork(inner("put_network", Some(network))?),
            WireChange::DropNetwork(id) => Self::DropNetwork(parse("drop_network", &id, ID)?),
            WireChange::PutEndpoint(endpoint) => Self::PutEndpoint(inner("put_endpoint", Some(endpoint))?),
            WireChange::DropEndpoint(id) => Self::DropEndpoint(parse("drop_endpoint", &id, ID)?),
            WireChange::PutPeer(peer) => Self::PutPeer(inner("put_peer", Some(peer))?),
            WireChange::DropPeer(id) => Self::DropPeer(parse("drop_peer", &id, ID)?),
            WireChange::Managers(peers) => Self::Managers(each("managers", peers.managers)?),
            WireChange::Defaults(settings) => Self::Settings(inner("defaults", Some(settings))?),
            WireChange::Role(role) => Self::Role(enum_field("role", role)?),
            WireChange::PutMember(member) => Self::PutMember(inner("put_member", Some(member))?),
            WireChange::DropMember(id) => Self::DropMember(parse("drop_member", &id, ID)?),
            WireChange::PutPair(pair) => Self::PutPair(inner("put_pair", Some(pair))?),
            WireChange::DropPair(id) => Self::DropPair(parse("drop_pair", &id, ID)?),
            WireChange::PutTask(task) => Self::PutTask(Box::new(inner("put_task", Some(task))?)),
            WireChange::DropTask(id) => Self::DropTask(parse("drop_task", &id, ID)?),
            WireChange::PutRetired(retired) => Self::PutRetired(inner("put_retired", Some(retired))?),
            WireChange::DropRetired(v1::RetiredAddress { network, ip, .. }) => {
                Self::DropRetired(parse("network", &network, ID)?, parse("ip", &ip, IPV4)?)
            }
            WireChange::PutStackService(service) => {
                Self::PutStackService(inner("put_stack_service", Some(service))?)
            }
            WireChange::DropStackService(v1::StackService { network, id, .. }) => {
                Self::DropStackService(parse("network", &network, ID)?, parse("id", &id, ID)?)
            }
            WireChange::Edge(change) => Self::Edge(inner_or_none("edge", change.edge)?.map(Arc::new)),
        })
    }
}

impl From<&model::Assignment> for v1::ManagerMessage {
    /// Each task has its own copy of its spec, as releases below `SHARED_SPECS_LEVEL` expect.
    fn from(assignment: &model::Assignment) -> Self {
        let message = match assignment {
            model::Assignment::Complete(assigned) => Message::Complete(assigned.into()),
            model::Assignment::Incremental { applies_to, results_in, changes } => {
                Message::Incremental(v1::IncrementalAssignment {
                    applies_to: *applies_to,
                    results_in: *results_in,
                    changes: changes.iter().map(Into::into).collect(),
                })
            }
        };
        Self { message: Some(message) }
    }
}
