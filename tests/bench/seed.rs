//! Writes a large state to the disk of a stopped manager, as a recovery does. Its workers exist only as records.

use anyhow::{Context, Result, bail};
use ipnet::IpNet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use swarm_codec::Encoded;
use swarm_model::{Availability, Driver, FEATURE_LEVEL, Id, IpamConfig, NetworkSpec, Role};
use swarm_raft::{
    AnyReply, Member, PreparedRaftDir, RaftConfig, ReplicatedStateMachine, Seed, StateMachineError, StoreKey,
    export,
};
use swarm_state::{
    AdmitNode, Command, CreateEndpoints, CreateNetwork, Entry, NewEndpoint, Reply, Snapshot, State,
};

const ENDPOINTS_PER_COMMAND: usize = 25;
const FIRST_NODE_ADDR: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
const FIRST_SUBNET: Ipv4Addr = Ipv4Addr::new(11, 0, 0, 0);
/// The kinds of ids.
pub const NODE: u8 = 1;
const NETWORK: u8 = 2;
const ENDPOINT: u8 = 3;
const SANDBOX: u8 = 4;

pub struct SeedState {
    pub state: State,
    index: u64,
}

impl SeedState {
    pub fn apply(&mut self, command: Command) -> Result<()> {
        self.index += 1;
        let now_ms = swarm_os::now_ms();
        match swarm_state::apply(&mut self.state, self.index, &Entry { request: None, now_ms, command }).reply
        {
            Reply::Refused(refusal) => bail!("the state refused: {refusal}"),
            Reply::Placed { refused } if !refused.is_empty() => bail!("the state refused: {refused:?}"),
            _ => Ok(()),
        }
    }

    /// Adds a worker, a network, and endpoints of that worker on the network.
    pub fn add_node_with_network(&mut self, number: u32, endpoints: u32) -> Result<()> {
        self.apply(Command::AdmitNode(node(number)?))?;
        self.apply(Command::CreateNetwork(network(number)?))?;
        let all: Vec<NewEndpoint> = (0..endpoints).map(|at| endpoint(number, at)).collect::<Result<_>>()?;
        all.chunks(ENDPOINTS_PER_COMMAND).try_for_each(|some| {
            self.apply(Command::CreateEndpoints(CreateEndpoints {
                node: id(NODE, number, 0),
                endpoints: some.into(),
            }))
        })
    }
}

/// Lets `fill` add to the state of the stopped manager in `dir`.
pub fn replace_state(dir: &Path, fill: impl FnOnce(&mut SeedState) -> Result<()>) -> Result<()> {
    let key = fs::read(dir.join("raft.key"))?;
    let key: [u8; 32] = key.as_slice().try_into().context("a Raft key of 32 bytes")?;
    let member = fs::read_to_string(dir.join("raft/member"))?;
    let config = RaftConfig::new(member.trim().parse()?, dir.join("raft"), StoreKey::new(key));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let held = export(config.clone(), ExportedState::default()).await?;
        let [(_, me)] = <[(u64, Member); 1]>::try_from(held.voters.into_iter().collect::<Vec<_>>())
            .ok()
            .context("one voter")?;
        let mut filled = SeedState { state: decode(&held.state)?, index: held.index };
        fill(&mut filled)?;
        let seed = Seed { me, term: held.term, index: filled.index, state: encode(&filled.state)? };
        let seeded = PreparedRaftDir::prepare(&config, seed).await?;
        fs::copy(dir.join("raft/member"), seeded.dir().join("member"))?;
        seeded.replace()?;
        Ok(())
    })
}

/// The state machine into which `export` replays the log. Its replies are empty, because nobody waits for them.
#[derive(Default)]
struct ExportedState(State);

impl ReplicatedStateMachine for ExportedState {
    fn apply(&mut self, index: u64, entry: &[u8]) -> Result<AnyReply, StateMachineError> {
        let entry = Entry::decode(entry).map_err(|e| StateMachineError(e.to_string()))?;
        swarm_state::apply(&mut self.0, index, &entry);
        Ok(Box::new(()))
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        let bytes = encode(&self.0).unwrap_or_default();
        Box::new(move || bytes)
    }

    fn restore(&mut self, _: u64, bytes: &[u8]) -> Result<(), StateMachineError> {
        self.0 = decode(bytes).map_err(|e| StateMachineError(e.to_string()))?;
        Ok(())
    }
}

fn decode(bytes: &[u8]) -> Result<State> {
    State::from_snapshot(Snapshot::decode(bytes)?).map_err(|e| anyhow::anyhow!("{e}"))
}

fn encode(state: &State) -> Result<Vec<u8>> {
    Ok(state.snapshot().encode()?)
}

/// An id that is unique for its kind and numbers.
pub fn id<K>(kind: u8, number: u32, at: u32) -> Id<K> {
    let mut bytes = [kind; 16];
    bytes[4..8].copy_from_slice(&number.to_be_bytes());
    bytes[8..12].copy_from_slice(&at.to_be_bytes());
    Id::from_random(bytes)
}

pub fn node(number: u32) -> Result<AdmitNode> {
    let addr: IpAddr = Ipv4Addr::from_bits(FIRST_NODE_ADDR.to_bits() + number).into();
    Ok(AdmitNode {
        node: id(NODE, number, 0),
        hostname: format!("worker-{number}"),
        role: Role::Worker,
        availability: Availability::Active,
        labels: [].into(),
        addr,
        data_path_addr: addr,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        features: FEATURE_LEVEL,
    })
}

fn network(number: u32) -> Result<CreateNetwork> {
    // Consecutive /22 subnets, from an address on that no default pool has.
    let subnet = IpNet::new(Ipv4Addr::from_bits(FIRST_SUBNET.to_bits() + (number << 10)).into(), 22)?;
    let ipam = IpamConfig { subnet: Some(subnet), gateway: None, ip_range: None, aux_addresses: [].into() };
    let spec = NetworkSpec {
        attachable: true,
        internal: true,
        ipam: vec![ipam],
        ..NetworkSpec::new(
            format!("network-{number}").parse().map_err(|e| anyhow::anyhow!("{e}"))?,
            Driver::Overlay,
        )
    };
    Ok(CreateNetwork { id: id(NETWORK, number, 0), spec, avoid: Vec::new(), is_ingress: false })
}

fn endpoint(number: u32, at: u32) -> Result<NewEndpoint> {
    Ok(NewEndpoint {
        id: id(ENDPOINT, number, at),
        network: id(NETWORK, number, 0),
        sandbox: id(SANDBOX, number, at),
        name: format!("endpoint-{number}-{at}").parse().map_err(|e| anyhow::anyhow!("{e}"))?,
        aliases: Vec::new(),
        ip: None,
        mac: None,
        ports: Vec::new(),
        second_ip: None,
        is_router: false,
        existed: false,
        readiness: Default::default(),
        virtuals: Vec::new(),
        labels: None,
        route_target: None,
    })
}
