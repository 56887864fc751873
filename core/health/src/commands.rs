//! Builds the shell commands that findings suggest as fixes, one function for each.
//!
//! `scripts/fixes.py` checks that an end-to-end test runs each command, as `doctor` prints it, against the fault that it fixes.
//! So no other file may write a command into a fix. A word in capitals, such as MANAGER, is for the operator to replace.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use ipnet::IpNet;
use swarm_model::{TUNNEL_DEVICE, shell_word};

// --- Interfaces, routes and settings of a host

/// `gateway`: the gateway of the default route. The kernel has removed that route together with the address.
pub fn add_address(address: IpNet, interface: &str, gateway: Option<IpAddr>) -> String {
    format!("ip address add {address} dev {}{}", shell_word(interface), default_route(interface, gateway))
}

/// `gateway`: the gateway of the default route. The kernel removed that route when the interface went down.
/// `address`: the node's address, if the kernel has removed it too.
pub fn set_up(interface: &str, address: Option<IpNet>, gateway: Option<IpAddr>) -> String {
    let name = shell_word(interface);
    let address = address.map(|address| format!(" && ip address replace {address} dev {name}"));
    format!("ip link set {name} up{}{}", address.unwrap_or_default(), default_route(interface, gateway))
}

fn default_route(interface: &str, gateway: Option<IpAddr>) -> String {
    let route = |gateway: IpAddr| {
        let ip = if gateway.is_ipv4() { "ip" } else { "ip -6" };
        format!(" && {ip} route replace default via {gateway} dev {}", shell_word(interface))
    };
    gateway.map(route).unwrap_or_default()
}

/// Lets the kernel check again whether another machine has the address.
pub fn add_address_again(address: IpNet, interface: &str) -> String {
    let name = shell_word(interface);
    format!("ip address del {address} dev {name}; ip address add {address} dev {name}")
}

pub fn remove_route(route: IpNet, interface: &str) -> String {
    let ip = if route.addr().is_ipv4() { "ip" } else { "ip -6" };
    format!("{ip} route del {route} dev {}", shell_word(interface))
}

pub fn remove_neighbour(ip: IpAddr, interface: &str) -> String {
    format!("{} neigh del {ip} dev {}", if ip.is_ipv4() { "ip" } else { "ip -6" }, shell_word(interface))
}

pub fn set_mtu(interface: &str, mtu: u32) -> String {
    format!("ip link set dev {} mtu {mtu}", shell_word(interface))
}

pub fn turn_encryption_on() -> String {
    "swarmctl update --encryption on".into()
}

/// Each firewall, with the command that lets the WireGuard device's packets in. The guard admits only VXLAN and gossip there.
pub fn accept_tunnel() -> [(&'static str, String); 4] {
    let trust = format!("--zone=trusted --change-interface={TUNNEL_DEVICE}");
    [
        ("ufw", format!("ufw prepend allow in on {TUNNEL_DEVICE}")),
        ("firewalld", format!("firewall-cmd {trust} && firewall-cmd --permanent {trust}")),
        ("iptables", format!("iptables -I INPUT -i {TUNNEL_DEVICE} -j ACCEPT")),
        ("nftables", format!("nft insert rule inet filter input iifname {TUNNEL_DEVICE} accept")),
    ]
}

/// swarmd sets this at each start, so the command need not outlast a reboot.
pub fn forward_from(interface: &str) -> String {
    format!("sysctl -w {}=1", shell_word(&setting(interface, "forwarding")))
}

pub fn loosen_reverse_path(interface: &str) -> String {
    const LOOSE_MODE: u64 = 2;
    set_persistently(&setting(interface, "rp_filter"), LOOSE_MODE)
}

pub fn track_more_connections(limit: u64) -> String {
    set_persistently("net.netfilter.nf_conntrack_max", limit)
}

fn setting(interface: &str, name: &str) -> String {
    // If the interface's name has a dot, as in eth0.5, `sysctl` needs slashes as separators.
    let separator = if interface.contains('.') { "/" } else { "." };
    ["net", "ipv4", "conf", interface, name].join(separator)
}

/// Sets a sysctl now and at each boot. `sysctl -w` prints `name = value`, which is also the format of /etc/sysctl.d, so its
/// output becomes the file. The prefix `zz-` sorts the file after others in that directory, so that it overrides them.
fn set_persistently(setting: &str, value: u64) -> String {
    let file = format!("/etc/sysctl.d/zz-{}.conf", setting.replace('/', "."));
    format!("sysctl -w {}={value} >{}", shell_word(setting), shell_word(&file))
}

pub fn remount_writable(directory: &str) -> String {
    format!("mount -o remount,rw \"$(findmnt -n -o TARGET -T {})\"", shell_word(directory))
}

pub fn share_mounts() -> String {
    "mount --make-rshared / && systemctl restart swarmd".into()
}

pub fn restart_daemon() -> String {
    "systemctl restart swarmd".into()
}

// --- Firewalls

/// The command uses `prepend`, because a rule that drops the packets may exist already.
pub fn ufw_allow(direction: Direction, traffic: Traffic, addresses: &[IpNet]) -> String {
    let (proto, port) = match traffic {
        Traffic::Udp(port) => (" proto udp", format!(" port {port}")),
        Traffic::Tcp(port) => (" proto tcp", format!(" port {port}")),
        Traffic::UdpAndTcp(port) => ("", format!(" port {port}")),
        Traffic::Esp => (" proto esp", String::new()),
    };
    for_each(addresses, |address| match direction {
        Direction::In => format!("ufw prepend allow{proto} from {address} to any{port}"),
        Direction::Out => format!("ufw prepend allow out{proto} to {address}{port}"),
    })
}

/// Adds the rule twice: to the running firewall, and to its files. `--reload` would forget rules that other
/// programs have added since the start.
pub fn firewalld_accept(traffic: Traffic, addresses: &[IpNet]) -> String {
    let matches = match traffic {
        Traffic::Udp(port) => Vec::from([format!("port port={port} protocol=udp")]),
        Traffic::Tcp(port) => Vec::from([format!("port port={port} protocol=tcp")]),
        Traffic::UdpAndTcp(port) => {
            ["udp", "tcp"].map(|proto| format!("port port={port} protocol={proto}")).into()
        }
        Traffic::Esp => Vec::from(["protocol value=esp".to_string()]),
    };
    let mut commands = Vec::new();
    for of_family in by_family(addresses) {
        let family = if is_ipv6(&of_family) { "ipv6" } else { "ipv4" };
        commands.push(for_each(&of_family, |address| firewalld_command(family, address, &matches)));
    }
    format!("for o in '' --permanent; do {}; done", commands.join("; "))
}

/// Adds one rule for each of `matches`. `$o` is the loop variable of [`firewalld_accept`].
fn firewalld_command(family: &str, address: &str, matches: &[String]) -> String {
    let mut command = String::from("firewall-cmd $o");
    for packets in matches {
        command += &format!(
            " --add-rich-rule=\"rule priority=-1 family={family} source address={address} {packets} accept\""
        );
    }
    command
}

/// The IPv4 addresses, then the IPv6 addresses. A family without addresses is left out.
pub(crate) fn by_family(addresses: &[IpNet]) -> Vec<Vec<IpNet>> {
    let (ipv4, ipv6): (Vec<IpNet>, Vec<IpNet>) =
        addresses.iter().copied().partition(|address| address.addr().is_ipv4());
    [ipv4, ipv6].into_iter().filter(|family| !family.is_empty()).collect()
}

fn is_ipv6(addresses: &[IpNet]) -> bool {
    addresses.iter().any(|address| address.addr().is_ipv6())
}

/// A rule for addresses of one IP version.
#[derive(Debug, Clone, Copy)]
pub struct FirewallRule<'a> {
    pub direction: Direction,
    pub traffic: Traffic,
    pub addresses: &'a [IpNet],
}

/// Adds the rule to the table that nftables' own service loads.
pub fn nft_accept(rule: &FirewallRule<'_>) -> String {
    let FirewallRule { direction, traffic, addresses } = rule;
    let (chain, end) = match direction {
        Direction::In => ("input", "saddr"),
        Direction::Out => ("output", "daddr"),
    };
    let ip = if is_ipv6(addresses) { "ip6" } else { "ip" };
    let hosts = match addresses {
        [_] => list(addresses, ""),
        several => format!("{{ {} }}", list(several, ", ")),
    };
    let matches = match traffic {
        Traffic::Udp(port) => format!("udp dport {port}"),
        Traffic::Tcp(port) => format!("tcp dport {port}"),
        Traffic::UdpAndTcp(port) => format!("meta l4proto {{ udp, tcp }} th dport {port}"),
        // The pings that test the keys arrive in these packets, and pass the firewall once more.
        Traffic::Esp => "meta l4proto { esp, icmp, ipv6-icmp }".into(),
    };
    format!("nft 'insert rule inet filter {chain} {ip} {end} {hosts} {matches} accept'")
}

/// Adds the rule on hosts whose rules were made with `iptables`.
pub fn iptables_accept(rule: &FirewallRule<'_>) -> String {
    let FirewallRule { direction, traffic, addresses } = rule;
    let (chain, end) = match direction {
        Direction::In => ("INPUT", "-s"),
        Direction::Out => ("OUTPUT", "-d"),
    };
    let program = if is_ipv6(addresses) { "ip6tables" } else { "iptables" };
    let accept =
        |traffic: &str| format!("{program} -I {chain} {end} {} -p {traffic} -j ACCEPT", list(addresses, ","));
    match traffic {
        Traffic::Udp(port) => accept(&format!("udp --dport {port}")),
        Traffic::Tcp(port) => accept(&format!("tcp --dport {port}")),
        Traffic::UdpAndTcp(port) => {
            format!("for p in udp tcp; do {}; done", accept(&format!("$p --dport {port}")))
        }
        Traffic::Esp => accept("esp"),
    }
}

/// Puts the command in a shell loop if there are several addresses.
fn for_each(addresses: &[IpNet], command: impl Fn(&str) -> String) -> String {
    match addresses {
        [_] => command(&list(addresses, "")),
        several => format!("for a in {}; do {}; done", list(several, " "), command("$a")),
    }
}

/// Adds rules to another program's chain that accept outbound sandbox traffic, its replies, and connections to published ports.
pub fn let_sandboxes_pass(table: &str, chain: &str) -> String {
    let insert = |matches: &str| format!("insert rule {table} {chain} {matches} accept");
    let rules = [
        insert("iifname swarm_gwbridge"),
        insert("oifname swarm_gwbridge ct state established,related"),
        insert("oifname swarm_gwbridge ct status dnat"),
    ];
    format!("nft {}", shell_word(&rules.join("; ")))
}

// --- The cluster

pub fn examine() -> String {
    "swarmctl doctor".into()
}

pub fn renew_site_certificate() -> String {
    "swarmctl certificate renew HOST".into()
}

/// Shows what a node knows about itself.
pub fn show_node() -> String {
    "swarmctl info".into()
}

/// Shows which endpoints publish ports on every node.
pub fn show_publishers() -> String {
    "swarmctl network inspect ingress".into()
}

/// Renames a host permanently. swarmd reads it when it starts.
pub fn rename_host() -> String {
    "hostname NAME && hostname >/etc/hostname && systemctl restart swarmd".into()
}

/// `node`: its ID, or its name if no other node has that.
pub fn remove_node(node: &str) -> String {
    format!("swarmctl node rm {node}")
}

/// A node that has never connected does not count as down, so only `--force` removes it.
pub fn remove_pending_node(node: &str) -> String {
    format!("swarmctl node rm --force {node}")
}

/// A node that has just failed can be removed only once it is Down.
pub fn remove_manager(node: &str) -> String {
    format!("swarmctl node demote {node} && sleep 5 && swarmctl node rm {node}")
}

pub fn promote_nodes(nodes: &[&str]) -> String {
    let nodes: Vec<String> = nodes.iter().copied().map(shell_word).collect();
    format!("swarmctl node promote {}", nodes.join(" "))
}

pub fn show_manager_token() -> String {
    "swarmctl join-token manager".into()
}

pub fn force_new_cluster() -> String {
    "swarmctl init --force-new-cluster".into()
}

pub fn replace_root_ca() -> String {
    "swarmctl ca --rotate".into()
}

/// Makes a node leave when no manager accepts it any more.
pub fn leave_cluster() -> String {
    "swarmctl leave --force".into()
}

/// Tells a node where a manager is.
pub fn rejoin() -> String {
    "swarmctl rejoin MANAGER".into()
}

/// Like [`rejoin`], for a node whose own address has changed.
pub fn rejoin_with_address() -> String {
    "swarmctl rejoin --advertise-addr ADDRESS MANAGER".into()
}

/// Like [`rejoin`], for a node behind a NAT gateway. `outer`: the address to which the others send its VXLAN
/// packets.
pub fn rejoin_behind_nat(outer: IpAddr) -> String {
    format!("swarmctl rejoin --data-path-advertise-addr {outer} MANAGER")
}

// --- Services

/// Lets a node take tasks again.
pub fn activate_node() -> String {
    "swarmctl node update --availability active NODE".into()
}

pub fn resume_scheduling() -> String {
    "swarmctl update --scheduling resume".to_string()
}

pub fn set_webhook() -> String {
    "swarmctl update --notify URL".into()
}

pub fn set_monitor() -> String {
    "swarmctl update --ping URL".into()
}

pub fn reboot_hosts_if_needed() -> String {
    "swarmctl host reboot --if-needed".into()
}

pub fn reboot_host(host: &str) -> String {
    format!("swarmctl host reboot {}", shell_word(host))
}

pub fn resume_backups() -> String {
    "swarmctl update --backups resume".to_string()
}

/// `None`: everything.
pub fn back_up(volume: Option<&str>) -> String {
    volume.map_or("swarmctl volume backup".into(), |volume| {
        format!("swarmctl volume backup {}", shell_word(volume))
    })
}

pub fn remove_backups(ids: &[&str]) -> String {
    const MAX_IDS: usize = 100;
    format!(
        "swarmctl volume backups --remove {}",
        Vec::from_iter(ids.iter().take(MAX_IDS).map(|id| shell_word(id))).join(" ")
    )
}

pub fn restore_volume(host: &str, volume: &str) -> String {
    format!("swarmctl volume restore --node {} {}", shell_word(host), shell_word(volume))
}

pub fn replace_node(host: &str) -> String {
    format!("swarmctl node replace {} NODE", shell_word(host))
}

pub fn list_volumes() -> String {
    "swarmctl volume ls".to_string()
}

pub fn import_volume(host: &str, volume: &str) -> String {
    format!("swarmctl volume import --node {} {} FILE", shell_word(host), shell_word(volume))
}

pub fn forget_volume(host: &str, volume: &str) -> String {
    format!("swarmctl volume forget --node {} {}", shell_word(host), shell_word(volume))
}

pub fn show_service_logs(service: &str) -> String {
    format!("swarmctl service logs --tail 20 {service}")
}

pub fn show_failed_requests(host: &str) -> String {
    format!("swarmctl route logs --failed --tail 20 {}", shell_word(host))
}

/// The new subnet comes from the default address pools.
pub fn add_subnet(network: &str, prefix: u32) -> String {
    format!("swarmctl network update --subnet-add 0.0.0.0/{prefix} {}", shell_word(network))
}

pub fn add_address_pool() -> String {
    "swarmctl update --default-addr-pool-add CIDR".into()
}

pub fn run_job(service: &str) -> String {
    format!("swarmctl job run {service}")
}

pub fn stop_job(service: &str) -> String {
    format!("swarmctl job stop {service}")
}

pub fn replace_tasks(service: &str) -> String {
    format!("swarmctl service update --force {service}")
}

pub fn roll_service_back(service: &str) -> String {
    format!("swarmctl service rollback {service}")
}

pub fn roll_stack_back(stack: &str) -> String {
    format!("swarmctl stack rollback {}", shell_word(stack))
}

pub fn promote_service(service: &str) -> String {
    format!("swarmctl service promote {service}")
}

pub fn push_image(stack: Option<&str>) -> String {
    let stack = stack.map(|stack| format!(" --stack {}", shell_word(stack))).unwrap_or_default();
    format!("swarmctl image push{stack} --name NAME IMAGE")
}

pub fn raise_image_storage() -> String {
    "swarmctl update --image-storage SIZE".into()
}

// --- Sandboxes and containers

/// A sandbox of swarmd, or a container of the Docker engine.
#[derive(Debug, Clone, Copy)]
pub enum Workload<'a> {
    Sandbox(&'a str),
    Container(&'a str),
}

/// A container image may lack `ip`, so the command uses the host's binary.
pub fn remove_foreign_address(workload: Workload<'_>, address: IpNet, interface: &str) -> String {
    let command = format!("ip address del {address} dev {}", shell_word(interface));
    match workload {
        Workload::Sandbox(name) => format!("swarmctl sandbox exec {name} -- {command}"),
        Workload::Container(name) => {
            let namespace = format!("$(docker inspect -f '{{{{.NetworkSettings.SandboxKey}}}}' {name})");
            format!("nsenter --net=\"{namespace}\" {command}")
        }
    }
}

pub fn restore_resolv_conf(workload: Workload<'_>, server: IpAddr) -> String {
    let exec = match workload {
        Workload::Sandbox(name) => format!("swarmctl sandbox exec {name} --"),
        Workload::Container(name) => format!("docker exec -u 0 {name}"),
    };
    format!("{exec} sh -c 'echo nameserver {server} > /etc/resolv.conf'")
}

/// Docker's own engine. `DOCKER_HOST` may name swarmd's socket, at which the same command would change the
/// cluster.
const DOCKER: &str = "docker -H unix:///var/run/docker.sock";

/// Directs the commands in a fix to the engine that swarmd is configured to use.
pub(crate) fn at_engine(fix: &str, socket: &str) -> String {
    fix.replace(DOCKER, &format!("docker -H {}", shell_word(&format!("unix://{socket}"))))
}

pub fn leave_docker_swarm(is_manager: bool) -> String {
    format!("{DOCKER} swarm leave{}", if is_manager { " --force" } else { "" })
}

pub fn unpause_container(name: &str) -> String {
    format!("{DOCKER} unpause {}", shell_word(name))
}

pub fn remove_docker_network(name: &str) -> String {
    format!("{DOCKER} network rm {}", shell_word(name))
}

/// Shows how much space the engine's images, containers and volumes use. It deletes nothing.
pub fn show_docker_disk_usage() -> String {
    format!("{DOCKER} system df")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    Udp(u16),
    Tcp(u16),
    UdpAndTcp(u16),
    Esp,
}

impl Traffic {
    const ESP: &str = "ESP (IP protocol 50)";

    /// Parses the kind of traffic at the start of a text, and returns it with the rest of the text.
    pub(crate) fn parse(text: &str) -> Option<(Self, &str)> {
        if let Some(rest) = text.strip_prefix(Self::ESP) {
            return Some((Self::Esp, rest));
        }
        if let Some(rest) = text.strip_prefix("UDP and TCP ") {
            parse_port(rest).map(|(port, rest)| (Self::UdpAndTcp(port), rest))
        } else if let Some(rest) = text.strip_prefix("UDP ") {
            parse_port(rest).map(|(port, rest)| (Self::Udp(port), rest))
        } else {
            parse_port(text.strip_prefix("TCP ")?).map(|(port, rest)| (Self::Tcp(port), rest))
        }
    }
}

/// Parses the port before the first space, and returns it with the rest of the text, which begins with that space.
fn parse_port(text: &str) -> Option<(u16, &str)> {
    let (port, rest) = text.split_at(text.find(' ')?);
    Some((port.parse().ok()?, rest))
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Udp(port) => write!(f, "UDP {port}"),
            Self::Tcp(port) => write!(f, "TCP {port}"),
            Self::UdpAndTcp(port) => write!(f, "UDP and TCP {port}"),
            Self::Esp => f.write_str(Self::ESP),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    In,
    Out,
}

/// The addresses in a command, separated as the program wants it. A subnet of one address is written without its length.
pub(crate) fn list(addresses: &[IpNet], separator: &str) -> String {
    let text = |address: &IpNet| match address.prefix_len() == address.max_prefix_len() {
        true => address.addr().to_string(),
        false => address.to_string(),
    };
    addresses.iter().map(text).collect::<Vec<_>>().join(separator)
}
