//! `network create`: turns the flags into a spec and checks it before the request is sent.

use crate::args::network::NetworkCreateArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::stdio::{print, print_warnings, say};
use ipnet::IpNet;
use std::net::IpAddr;
use swarm_model::{Driver, IpamConfig, NetworkSpec, SpecError};
use swarm_proto::v1;

/// The largest MTU of an overlay on Ethernet: 1500 minus the 50 bytes that VXLAN adds.
const ETHERNET_MTU: u16 = 1450;

pub async fn run(target: &Target, args: NetworkCreateArgs) -> Result<(), CliError> {
    let spec = spec(args)?;
    if spec.driver != Driver::Overlay && spec.config_from.is_none() {
        return create_on_host(target, &spec).await;
    }
    if let Some(mtu) = spec.mtu.filter(|mtu| *mtu > ETHERNET_MTU) {
        say(&format!(
            "note: mtu={mtu} is an upper bound; endpoints get a smaller MTU on hosts with a smaller path MTU to the other nodes (see `swarmctl sandbox ps \
             --format json`)"
        ));
    }
    let client = Client::connect(target).await?;
    let request =
        v1::CreateNetworkRequest { spec: Some((&spec).into()), request_id: request_id()?, is_ingress: false };
    let response = call(client.control().create_network(request)).await?;
    print_warnings(&response.warnings);
    print(&format!("{}\n", response.network.unwrap_or_default().id))
}

/// Creates a network that is local to this host.
async fn create_on_host(target: &Target, spec: &NetworkSpec) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = v1::CreateLocalNetworkRequest { spec: Some(spec.into()) };
    let response = call(client.local()?.create_local_network(request)).await?;
    print_warnings(&response.warnings);
    print(&format!("{}\n", response.network.unwrap_or_default().id))
}

fn spec(args: NetworkCreateArgs) -> Result<NetworkSpec, CliError> {
    let ipam = Ipam::new(&args.subnets).gateways(&args.gateways)?.ranges(&args.ip_ranges)?;
    let mut spec = NetworkSpec {
        ipam: ipam.aux(&args.aux_addresses)?,
        attachable: args.attachable,
        internal: args.internal,
        ipv6: args.ipv6,
        labels: args.labels.into_iter().collect(),
        config_from: args.config_from,
        ..NetworkSpec::new(args.name, args.driver)
    };
    for (option, value) in &args.options {
        let count_before = spec.options.len();
        spec.set_option(option, value).map_err(rejected)?;
        let has_replaced_a_value = spec.options.len() == count_before;
        if has_replaced_a_value {
            return Err(CliError::Usage(format!("option `{option}` is given twice")));
        }
    }
    if args.vip {
        spec.set_option("vip", "").map_err(rejected)?;
    }
    spec.check().map_err(rejected)?;
    Ok(spec)
}

fn rejected(error: SpecError) -> CliError {
    CliError::from_message(CliError::Failed, &error.to_string())
}

/// The subnets. Gateways, ranges and auxiliary addresses are separate flags, and each is assigned to the subnet that contains it.
struct Ipam(Vec<IpamConfig>);

impl Ipam {
    fn new(subnets: &[IpNet]) -> Self {
        let config = |subnet: &IpNet| IpamConfig { subnet: Some(*subnet), ..IpamConfig::default() };
        Self(subnets.iter().map(config).collect())
    }

    fn subnet_containing(&mut self, address: IpAddr) -> Option<&mut IpamConfig> {
        self.0.iter_mut().find(|config| config.subnet.is_some_and(|subnet| subnet.contains(&address)))
    }

    fn gateways(mut self, gateways: &[IpAddr]) -> Result<Self, CliError> {
        for gateway in gateways {
            let Some(config) = self.subnet_containing(*gateway) else {
                return Err(rejected(self.gateway_error(*gateway)));
            };
            reject_duplicate(config.gateway.replace(*gateway), "`--gateway`")?;
        }
        Ok(self)
    }

    /// The error for a gateway that no subnet contains. It names the subnet if there is only one.
    fn gateway_error(&self, gateway: IpAddr) -> SpecError {
        match self.0.as_slice() {
            [IpamConfig { subnet: Some(subnet), .. }] if !subnet.addr().is_unspecified() => {
                SpecError::GatewayOutside { gateway, subnet: *subnet }
            }
            _ => SpecError::GatewayWithoutSubnet { gateway },
        }
    }

    fn ranges(mut self, ranges: &[IpNet]) -> Result<Self, CliError> {
        for range in ranges {
            let config = self.subnet_containing(range.network());
            let config = config.ok_or_else(|| rejected(SpecError::RangeWithoutSubnet { range: *range }))?;
            reject_duplicate(config.ip_range.replace(*range), "`--ip-range`")?;
        }
        Ok(self)
    }

    fn aux(mut self, addresses: &[(String, IpAddr)]) -> Result<Vec<IpamConfig>, CliError> {
        for (name, address) in addresses {
            let outside = || SpecError::AuxOutside { name: name.clone(), address: *address };
            let config = self.subnet_containing(*address).ok_or_else(|| rejected(outside()))?;
            reject_duplicate(
                config.aux_addresses.insert(name.clone(), *address),
                &format!("`--aux-address` named \"{name}\""),
            )?;
        }
        Ok(self.0)
    }
}

fn reject_duplicate<T: ToString>(before: Option<T>, flag: &str) -> Result<(), CliError> {
    match before {
        Some(before) => {
            let before = before.to_string();
            Err(CliError::Usage(format!("a subnet can have only one {flag}, and {before} was already given")))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Cli, Command, network::NetworkCommand};
    use clap::Parser;

    fn typed(line: &str) -> Result<NetworkSpec, CliError> {
        let words = ["swarmctl", "network", "create"].into_iter().chain(line.split(' '));
        match Cli::try_parse_from(words).unwrap().command {
            Command::Network(NetworkCommand::Create(args)) => spec(args),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn addresses_are_assigned_to_their_subnets() {
        let spec = typed(
            "--subnet 10.1.0.0/24 --subnet 10.2.0.0/24 --gateway 10.2.0.9 --ip-range 10.1.0.128/25 \
             --aux-address r=10.1.0.5 --aux-address s=10.2.0.5 --opt encrypted --opt mtu=1400 --opt vni=77 net",
        )
        .unwrap();
        let [one, two] = spec.ipam.as_slice() else { panic!("{:?}", spec.ipam) };
        assert_eq!((one.gateway, two.gateway), (None, Some("10.2.0.9".parse().unwrap())));
        assert_eq!((one.ip_range, two.ip_range), (Some("10.1.0.128/25".parse().unwrap()), None));
        assert_eq!((one.aux_addresses.len(), two.aux_addresses.len()), (1, 1));
        assert_eq!((spec.encrypted, spec.mtu, spec.vni.map(|v| v.get())), (true, Some(1400), Some(77)));
        assert_eq!(spec.options.len(), 3);
        assert!(!spec.gives_virtual_addresses());
        for line in ["--vip net", "--opt vip net", "--opt vip=true net", "--opt VIP=yes net"] {
            assert!(typed(line).unwrap().gives_virtual_addresses(), "{line}");
        }
    }

    #[test]
    fn invalid_specs_are_rejected_with_a_reason() {
        for (line, said) in [
            ("--gateway 10.1.0.1 net", "none of the subnets"),
            ("--subnet 10.1.0.0/24 --gateway 10.2.0.1 net", "not in subnet 10.1.0.0/24"),
            ("--subnet 10.1.0.0/24 --ip-range 10.2.0.0/25 net", "none of the subnets"),
            ("--subnet 10.1.0.0/24 --aux-address a=10.2.0.1 net", "a=10.2.0.1"),
            ("--subnet 10.1.0.0/24 --gateway 10.1.0.1 --gateway 10.1.0.2 net", "one `--gateway`"),
            ("--subnet 10.1.0.1/24 net", "did you mean 10.1.0.0/24"),
            ("--subnet 10.1.0.0/24 --subnet 10.1.0.0/25 net", "overlap"),
            ("--subnet 0.0.0.0/26 --gateway 10.1.0.1 net", "none of the subnets"),
            ("--subnet 0.0.0.0/26 --aux-address a=0.0.0.5 net", "none of the subnets"),
            ("--subnet 0.0.0.0/0 net", "too large"),
            ("--subnet 0.0.1.0/26 net", "not for hosts"),
            ("--subnet 0.0.0.0/26 --driver bridge net", "requires an overlay network"),
            ("--opt mtu=abc net", "mtu"),
            ("--opt mtu=100 net", "out of range"),
            ("--opt vni=0 net", "vni"),
            ("--opt encrypted=maybe net", "encrypted"),
            ("--opt mtu=1400 --opt com.docker.network.driver.mtu=1300 net", "given twice"),
            ("--opt speed=fast net", "not known"),
            ("--subnet fd00:1::/64 net", "add --ipv6"),
            ("-d macvlan --config-from net net", "name of its config-only network"),
            ("--config-from lan-config net", "add -d macvlan"),
            ("-d macvlan --config-from lan-config --subnet 10.1.0.0/24 net", "--subnet cannot be combined"),
            ("-d macvlan --config-from lan-config --opt parent=eth0 net", "--opt cannot be combined"),
        ] {
            let error = typed(line).unwrap_err().to_string();
            assert!(error.contains(said), "{line}: {error}");
        }
    }
}
