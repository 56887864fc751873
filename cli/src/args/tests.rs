//! Tests which command lines are accepted and which are rejected.

use super::network::NetworkCommand;
use super::sandbox::SandboxCommand;
use super::{Cli, Command};
use clap::{CommandFactory, Parser, error::ErrorKind};

fn parse(line: &str) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(std::iter::once("swarmctl").chain(line.split_whitespace()))
}

#[test]
fn definition_passes_claps_own_checks() {
    Cli::command().debug_assert();
}

/// Every command that prints a list, with its words.
fn lists(command: &clap::Command, path: &str) -> Vec<(String, clap::Command)> {
    let is_list = matches!(command.get_name(), "ls" | "ps" | "stats");
    let below =
        command.get_subcommands().flat_map(|below| lists(below, &format!("{path} {}", below.get_name())));
    is_list.then(|| (path.to_owned(), command.clone())).into_iter().chain(below).collect()
}

#[test]
fn every_list_has_format_and_a_filter_that_names_its_keys() {
    let lists = lists(&Cli::command(), "");
    assert!(lists.len() > 10);
    for (path, list) in lists {
        let flag = |name: &str| list.get_arguments().find(|arg| arg.get_long() == Some(name));
        assert!(flag("format").is_some(), "{path} lacks --format");
        let help = flag("filter").and_then(clap::Arg::get_help).map(ToString::to_string).unwrap_or_default();
        assert!(help.starts_with("Filter by "), "{path} lacks --filter or its keys");
        let error = parse(&format!("{path} --filter nope=1")).unwrap_err();
        assert!(error.to_string().contains("unknown key \"nope\"; expected one of"), "{path}: {error}");
    }
}

#[test]
fn impossible_filter_value_is_rejected_with_the_valid_ones() {
    for (line, valid) in [
        ("node ls -f name=a -f role=", "worker, manager"),
        ("network ls -f driver=ipvlan", "overlay, bridge, macvlan"),
        ("events -f type=volume", "node, network, endpoint"),
        ("service ls --filter mode=daemon", "replicated, global"),
    ] {
        let error = parse(line).unwrap_err();
        assert!(error.exit_code() == 2 && error.to_string().contains(valid), "{line}: {error}");
    }
}

#[test]
fn documented_command_lines_are_accepted() {
    for line in [
        "init",
        "init --advertise-addr eth0:2377 --listen-addr 10.0.0.1 --data-path-addr eth1 --data-path-port 7777",
        "init --default-addr-pool 10.8.0.0/14 --default-addr-pool 10.20.0.0/16 --default-addr-pool-mask-length 26",
        "init --availability drain --cert-expiry 2160h0m0s --dispatcher-heartbeat 5s --snapshot-interval 500",
        "init --max-snapshots 2 --label rack=a --label ssd",
        "join --token SWMTKN-1-a-b 10.0.0.1:2377 10.0.0.2:2377",
        "join --token-file - --availability pause --advertise-addr 10.0.0.9 host:2377",
        "join-token worker",
        "join-token --rotate -q manager",
        "leave --force",
        "rejoin 10.0.0.1:2377",
        "rejoin --advertise-addr eth0 10.0.0.1:2377 manager.example:2377",
        "info --format json",
        "swarm init --advertise-addr eth0",
        "swarm join-token -q worker",
        "swarm update --autolock=true",
        "version -f {{.Server.Version}}",
        "stack services -f name=shop_web -q shop",
        "service ls -f mode=global --no-trunc",
        "service logs --no-trunc web",
        "service update --rollback -q web",
        "context show",
        "node ls -f name=a -f role=worker --format {{.ID}}",
        "node ls -q",
        "service ps --filter Desired-State=Running --filter node=n1 web",
        "service inspect web db -f {{.Spec.Name}}",
        "secret inspect --pretty a b",
        "volume inspect a b",
        "update --task-history-limit -1",
        "node inspect self --pretty",
        "node inspect n1 n2 -f {{.ID}}",
        "network create -d overlay --attachable --internal --ipv6 --subnet 10.1.0.0/24 --gateway 10.1.0.1 n",
        "network create --ip-range 10.1.0.0/25 --aux-address a=10.1.0.3 --opt encrypted -o mtu=1400 --label a=b n",
        "network ls -f driver=overlay --no-trunc -q",
        "network inspect -v a b",
        "network rm -f a b",
        "network prune -f",
        "network connect --ip 10.1.0.9 --alias a --alias b net box",
        "network disconnect -f net box",
        "run -- true",
        "run --name a --network n --network m --ip 10.1.0.2 --alias x --hostname h -d -e A=B -- sh -c exit",
        "run --network n sh -c exit",
        "attach --network n --name a --netns blue --ip 10.1.0.2 --mac 02:42:0a:00:00:05 --alias b --ifname eth5",
        "attach --network n --name a --pid 1",
        "detach a",
        "ps -a --format json",
        "rm -f a",
        "exec a -- ls -l",
        "-H unix:///tmp/x.sock info",
        "info -H unix:///tmp/x.sock",
    ] {
        if let Err(error) = parse(line) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn sandbox_commands_have_hidden_top_level_aliases() {
    let root = Cli::command();
    for line in
        ["run -d true", "exec a ls -l", "ps -a", "rm -f a", "attach --network n --name a --pid 1", "detach a"]
    {
        let Command::SandboxAlias(alias) = parse(line).unwrap().command else { panic!("{line}") };
        let Command::Sandbox(command) = parse(&format!("sandbox {line}")).unwrap().command else {
            panic!("{line}")
        };
        assert_eq!(format!("{alias:?}"), format!("{command:?}"));
        assert!(root.find_subcommand(line.split(' ').next().unwrap()).unwrap().is_hide_set(), "{line}");
    }
    assert!(parse("sandbox ls").is_ok() && parse("ls").is_err());
}

#[test]
fn unknown_flags_before_the_command_are_errors() {
    for line in ["run --rm -- true", "run -d --nme x --network n -- sleep 1h", "exec -it web sh"] {
        assert_eq!(parse(line).unwrap_err().kind(), clap::error::ErrorKind::UnknownArgument, "{line}");
    }
    for line in ["run ls -l", "run -d -- sh -c true", "exec web ls -l", "exec web -- ls -l"] {
        assert!(parse(line).is_ok(), "{line}");
    }
}

#[test]
fn invalid_command_lines_are_usage_errors() {
    for line in [
        "",
        "nonsense",
        "init --data-path-port 70000",
        "init --default-addr-pool 10.0.0.0",
        "init --cert-expiry soon",
        "init --force-new-cluster --autolock",
        "update --autolock",
        "init --force-new-cluster --data-path-port 7777",
        "init --availability lazy",
        "join 10.0.0.1:2377",
        "join --token a",
        "join --token a 10.0.0.1:99999",
        "rejoin foo:bar",
        "rejoin :",
        "join --token a --token-file f 10.0.0.1:2377",
        "join-token",
        "join-token boss",
        "-H ftp://10.0.0.1 info",
        "node ls --format yaml",
        "node ls -q --format json",
        "node inspect",
        "node promote",
        "node rm",
        "node update --availability lazy n1",
        "node update --role boss n1",
        "node update --if-revision x n1",
        "network create",
        "network create bad_name_",
        "network create --subnet 10.0.0.0/33 n",
        "network create -d ipvlan n",
        "network connect n",
        "run --network n",
        "run --ip 10.0.0.1 -- true",
        "run -e NOT_SET_ANYWHERE -- true",
        "attach --network n --name a",
        "attach --network n --name a --netns b --pid 1",
        "attach --network n --name a --pid 0",
        "attach --network n --name a --pid 1 --mac 02:42",
        "exec a",
    ] {
        let error = parse(line).expect_err(line);
        assert_eq!(error.exit_code(), 2, "{line}");
    }
}

#[test]
fn values_in_common_spellings_are_accepted() {
    for line in [
        "join --token a https://10.0.0.1:2377/",
        "init --advertise-addr 10.0.0.1/24 --availability Drain --default-addr-pool 10.0.0.0/255.0.0.0",
        "init --default-addr-pool-mask-length /26",
        "update --autolock=yes",
        "node update --role Manager n1,",
        "network create -d Overlay --subnet 10.1.0.0/255.255.255.0,10.2.0.0/24 --gateway 10.1.0.1/24 n",
        "run --network n --ip 10.1.0.2/24 -p 8080:80/TCP, -- true",
        "node ls --format JSON",
    ] {
        if let Err(error) = parse(line) {
            panic!("{line}: {error}");
        }
    }
    let error = parse("network create --subnet 10.1.0.0/24 --gateway 10.1.0.0/24 n").unwrap_err();
    assert!(error.to_string().contains("is a subnet"), "{error}");
}

#[test]
fn network_is_attachable_by_default() {
    for (flag, expected) in
        [("", true), ("--attachable", true), ("--attachable=true", true), ("--attachable=No", false)]
    {
        let parsed = parse(&format!("network create {flag} n")).unwrap().command;
        let Command::Network(NetworkCommand::Create(args)) = parsed else { panic!() };
        assert_eq!((args.attachable, args.name.as_str()), (expected, "n"), "{flag}");
    }
}

#[test]
fn flags_after_the_command_belong_to_the_command() {
    let Command::SandboxAlias(SandboxCommand::Run(run)) =
        parse("run --name a -- ls --name -H").unwrap().command
    else {
        panic!()
    };
    assert_eq!(run.command, ["ls", "--name", "-H"]);
    let Command::SandboxAlias(SandboxCommand::Exec(exec)) = parse("exec a ls -l --format x").unwrap().command
    else {
        panic!()
    };
    assert_eq!(exec.command, ["ls", "-l", "--format", "x"]);
}

#[test]
fn version_and_help_are_not_errors() {
    assert_eq!(parse("--version").unwrap_err().kind(), ErrorKind::DisplayVersion);
    assert_eq!(parse("network create --help").unwrap_err().exit_code(), 0);
}
