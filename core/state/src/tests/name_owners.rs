//! The DNS names of a deployer's services, next to those of other stacks.

use super::builders::*;
use super::services::*;
use crate::*;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};
use swarm_model::*;

const STACKS: [&str; 3] = ["shop", "blog", "wiki"];
/// Each stack has the network with its own index, and none owns this one.
const PROXY: u64 = 3;
const SHOP: u64 = 0;
const WIKI: u64 = 2;

fn labels(stack: &str) -> Labels {
    Labels::from([(STACK_LABEL.into(), stack.into())])
}

fn deployer(stack: u64) -> Command {
    let name = STACKS[stack as usize].to_string();
    let grants = Some(Arc::new(Grants { stack: name.clone(), ..Grants::default() }));
    Command::CreateUser(CreateUser {
        user: id(stack),
        name,
        role: UserRole::Deployer,
        expires_ms: u64::MAX,
        grants,
    })
}

fn cluster(deployers: &[u64]) -> Log {
    let mut log = Log::with_engines();
    for (n, stack) in (0..).zip(STACKS) {
        log.network(20 + n, NetworkSpec { labels: labels(stack), ..spec(&format!("{stack}_default")) });
    }
    log.network(20 + PROXY, spec("proxy"));
    deployers.iter().for_each(|stack| drop(log.ask(deployer(*stack))));
    log
}

/// A service as a stack file gives it, with its short name as an alias.
fn member(full_name: &str, networks: &[u64], aliases: &[&str], hostname: &str) -> StoredSpec {
    let (stack, short) = full_name.split_once('_').unwrap();
    let mut spec = service_spec(full_name, &networks.iter().map(|n| 20 + n).collect::<Vec<_>>());
    for attachment in &mut spec.networks {
        attachment.aliases =
            [&short].into_iter().chain(aliases).map(|text| text.parse::<Alias>().unwrap().0).collect();
    }
    let template = json!({ "ContainerSpec": { "Hostname": hostname } }).to_string().into();
    StoredSpec { labels: labels(stack).into(), template, ..spec }
}

fn names_in(spec: &StoredSpec, network: NetworkId) -> BTreeSet<String> {
    let Some(attachment) = spec.networks.iter().find(|on| on.network == network) else {
        return BTreeSet::new();
    };
    let template: Value = serde_json::from_str(&spec.template).unwrap();
    let hostname = template["ContainerSpec"]["Hostname"].as_str().unwrap().replace("{{.Task.Slot}}", "1");
    let names = attachment.aliases.iter().chain([&spec.name]).map(DnsName::key);
    names.chain([hostname]).filter(|name| !name.is_empty()).collect()
}

/// Starts a task in slot 1. Its node then reports all names that the engine knows.
fn start(log: &mut Log, task: u64, service: u64) {
    let Some(spec) = log.state.service(&id(service)).map(|service| Arc::clone(&service.spec)) else { return };
    log.place(task, service, (1, 1));
    for endpoint in log.state.task(&task_id(task)).map(|task| task.endpoints.clone()).unwrap_or_default() {
        let names = names_in(&spec, log.state.endpoint(&endpoint).unwrap().network);
        let aliases = names.iter().map(|text| text.parse::<Alias>().unwrap().0).collect();
        let name = name(&format!("container{task}"));
        log.ask(Command::NameEndpoint(NameEndpoint {
            node: id(1),
            endpoint,
            sandbox: id(77),
            name,
            aliases,
        }));
    }
}

fn deploy(log: &mut Log, n: u64, spec: StoredSpec) {
    let reply = log.ask(service(n, spec));
    assert!(matches!(reply, Reply::Service { .. }), "{reply:?}");
    start(log, n, n);
}

/// The services whose tasks answer to a name on a network.
fn answers(log: &Log, network: u64, text: &str) -> Vec<String> {
    let network = id(20 + network);
    let endpoints =
        log.state.endpoints_on(&network).filter(|endpoint| endpoint.names().any(|name| name.key() == text));
    endpoints.map(|endpoint| log.state.task_with(endpoint).unwrap().service_name.key()).collect()
}

#[test]
fn deployers_alias_becomes_private_in_either_order_and_stays_so() {
    let mut specs =
        [(1, member("shop_web", &[PROXY, SHOP], &[], "web")), (2, member("wiki_web", &[PROXY], &[], ""))];
    for _ in 0..2 {
        let mut log = cluster(&[SHOP]);
        specs.iter().for_each(|(n, spec)| deploy(&mut log, *n, spec.clone()));
        assert_eq!(
            [answers(&log, PROXY, "web"), answers(&log, PROXY, "tasks.web")],
            [["wiki_web"], ["wiki_web"]]
        );
        assert_eq!(
            [answers(&log, SHOP, "web"), answers(&log, PROXY, "shop_web")],
            [["shop_web"], ["shop_web"]]
        );
        log.ask(Command::RemoveService { service: id(2) });
        start(&mut log, 3, 1);
        assert!(!answers(&log, PROXY, "web").contains(&"shop_web".into()));
        specs.reverse();
    }
}

#[test]
fn full_name_on_another_network_is_not_answered_by_a_deployer() {
    let mut log = cluster(&[SHOP]);
    deploy(&mut log, 1, member("shop_wiki_db", &[PROXY], &[], ""));
    assert_eq!(answers(&log, PROXY, "wiki_db"), ["shop_wiki_db"]);
    deploy(&mut log, 2, member("wiki_db", &[WIKI], &[], ""));
    assert_eq!(answers(&log, PROXY, "wiki_db"), [""; 0]);
}

#[test]
fn short_name_on_another_network_counts_once_a_third_stack_sees_both() {
    let mut log = cluster(&[SHOP]);
    deploy(&mut log, 1, member("shop_db", &[PROXY, SHOP], &[], ""));
    deploy(&mut log, 2, member("wiki_db", &[WIKI], &[], ""));
    deploy(&mut log, 3, member("wiki_app", &[PROXY, WIKI], &[], ""));
    assert_eq!(answers(&log, PROXY, "db"), ["shop_db"]);
    deploy(&mut log, 4, member("monitor_agent", &[PROXY, SHOP, WIKI], &[], ""));
    assert_eq!(answers(&log, PROXY, "db"), [""; 0]);
    assert_eq!(answers(&log, SHOP, "db"), ["shop_db"]);
}

#[test]
fn deployer_does_not_win_a_short_name_by_creating_its_service_again() {
    let mut log = cluster(&[0, 1]);
    deploy(&mut log, 1, member("shop_web", &[PROXY], &["shop_www"], ""));
    deploy(&mut log, 2, member("blog_web", &[PROXY], &[], ""));
    log.ask(Command::RemoveService { service: id(2) });
    deploy(&mut log, 3, member("blog_web", &[PROXY], &["shop_www"], ""));
    assert_eq!(answers(&log, PROXY, "web"), [""; 0]);
    assert_eq!(answers(&log, PROXY, "shop_www"), ["shop_web"]);
}

#[test]
fn name_that_cannot_become_private_is_rejected_in_any_order() {
    let pairs = [
        (member("shop_db", &[SHOP], &["s3.example.com"], ""), member("wiki_dump", &[SHOP], &[], "")),
        (
            member("shop_db", &[SHOP], &[], "{{index .Service.Labels \"a\"}}"),
            member("wiki_dump", &[SHOP], &[], ""),
        ),
        (
            member("shop_db", &[SHOP], &[], "pg-{{ .Task.Slot }}"),
            member("wiki_dump", &[SHOP], &["PG-12"], ""),
        ),
        (member("shop_db", &[SHOP], &[], "h1"), member("wiki_dump", &[SHOP], &[], "{{.Node.Hostname}}")),
        (member("shop_db", &[SHOP], &[], "{{.Node.Hostname}}"), member("wiki_dump", &[SHOP], &[], "")),
        (member("shop_db", &[PROXY], &[], ""), member("wiki_dump", &[PROXY], &["shop_db"], "")),
    ];
    for (own, other) in pairs {
        let mut commands = [deployer(SHOP), service(1, own), service(2, other)];
        for _ in 0..3 {
            let mut log = cluster(&[]);
            commands[..2]
                .iter()
                .for_each(|command| assert!(!matches!(log.ask(command.clone()), Reply::Refused(_))));
            let refusal = log.refused(commands[2].clone());
            assert!(
                matches!(refusal, Refusal::ExternalName { .. } | Refusal::NameOfTwoStacks { .. }),
                "{refusal}"
            );
            commands.rotate_left(1);
        }
    }
}

#[test]
fn hostnames_that_differ_in_a_number_do_not_conflict() {
    let mut log = cluster(&[SHOP]);
    deploy(&mut log, 1, member("shop_db", &[SHOP], &[], "pg1-{{.Task.Slot}}"));
    deploy(&mut log, 2, member("wiki_dump", &[SHOP], &["pg3-1", "pg1-x"], "pg2-{{.Task.Slot}}"));
}

#[test]
fn upgrade_makes_aliases_private_and_other_conflicts_block_nothing() {
    let mut log = cluster(&[SHOP]);
    log.set_level(TENANT_LEVEL - 1);
    deploy(&mut log, 1, member("shop_db", &[SHOP], &["db.example.com"], ""));
    deploy(&mut log, 2, member("wiki_db", &[SHOP], &[], ""));
    assert_eq!(answers(&log, SHOP, "db").len(), 2);
    assert_eq!(log.ask(Command::SetFeatureLevel { level: TENANT_LEVEL, leader_records: None }), Reply::Done);
    assert_eq!(
        [answers(&log, SHOP, "db"), answers(&log, SHOP, "db.example.com")],
        [["wiki_db"], ["shop_db"]]
    );
    deploy(&mut log, 3, member("wiki_dump", &[SHOP], &[], ""));
    let changed = member("shop_db", &[SHOP, PROXY], &["db.example.com"], "");
    for command in [change(1, changed), back(1), Command::RemoveUser { user: id(SHOP) }, deployer(SHOP)] {
        let reply = log.ask(command);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
}

#[test]
fn service_that_joins_a_stack_does_not_conflict_with_itself() {
    let mut log = cluster(&[SHOP]);
    let spec = member("shop_db", &[SHOP], &["db.example.com"], "pg");
    deploy(&mut log, 1, StoredSpec { labels: Arc::default(), ..spec.clone() });
    assert!(matches!(log.ask(change(1, spec)), Reply::Service { .. }));
    assert_eq!(answers(&log, SHOP, "db"), ["shop_db"]);
}

const SERVICES: [&str; 7] =
    ["shop_db", "shop_wiki_db", "shop_a", "blog_db", "blog_shop_a", "wiki_db", "wiki_b"];

/// The networks, the aliases and the hostname of a service.
type Names = (Vec<u64>, Vec<&'static str>, &'static str);

fn any_names() -> impl Strategy<Value = Names> {
    let aliases = ["db", "a", "pg-1", "shop_a", "wiki_db", "s3.example.com"];
    let hostnames = ["", "", "", "", "db", "pg-{{.Task.Slot}}", "shop_a", "wiki_db", "mail.example.com"];
    (
        prop::sample::subsequence(Vec::from([0, 1, 2, PROXY]), 1..3),
        prop::sample::subsequence(Vec::from(aliases), 0..2),
        prop::sample::select(Vec::from(hostnames)),
    )
}

/// Applies one kind of command to service `n`. `task` is a number that no task has yet.
fn act(log: &mut Log, task: u64, (kind, n, (networks, aliases, hostname)): (u8, u64, Names)) {
    let spec = member(SERVICES[n as usize], &networks, &aliases, hostname);
    let version = log.state.service(&id(n)).map_or(0, |service| service.version);
    let command = match kind {
        0..=3 => service(n, spec),
        4..=6 => change(n, spec),
        7 => back(n),
        8 => judge(n, version, Verdict::Good),
        9 => judge(n, version, Verdict::RollBack("a failure".into())),
        10 => deployer(n % 2),
        11 => Command::RemoveUser { user: id(n % 2) },
        12 => Command::RemoveService { service: id(n) },
        _ => {
            let tasks = log.state.tasks_of(&id(n)).map(|task| (task.id, ended(TaskState::Failed))).collect();
            Command::ReportTasks(ReportTasks { node: id(1), tasks })
        }
    };
    log.ask(command);
    start(log, task, n);
}

/// Compares the names of a deployer's endpoint with the current specs of the other stacks.
fn assert_captures_nothing(state: &State, task: &Task, endpoint: &Endpoint) {
    let is_on_own_network = state.network(&endpoint.network).unwrap().stack == task.stack;
    let others = || state.services().filter(|service| service.stack != task.stack);
    for client in others().filter(|service| !names_in(&service.spec, endpoint.network).is_empty()) {
        for name in endpoint.aliases.iter().map(DnsName::key).filter(|name| !name.starts_with(TASKS_PREFIX)) {
            let context = format!("{name} of {} for {}", task.service_name, client.spec.name);
            assert!(!(is_on_own_network && name.contains('.')), "{context}");
            // A stack that has or had a deployer may have given the name up.
            let has_given_up = client.is_private_alias(endpoint.network, &name);
            let is_shared = names_in(&client.spec, endpoint.network).contains(&name) && !has_given_up;
            // A removed service does not reserve its full name while it stops.
            let is_stopping = state.service(&task.service).is_none() && name == task.service_name.key();
            assert!(!is_shared || is_stopping, "{context}");
            let is_visible = |other: &Service| {
                client
                    .spec
                    .networks
                    .iter()
                    .any(|on| other.spec.networks.iter().any(|its| its.network == on.network))
            };
            assert!(!others().any(|other| other.spec.name.key() == name && is_visible(other)), "{context}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// I21
    #[test]
    fn no_order_of_commands_lets_a_deployer_answer_for_another_stack(
        deployers in prop::sample::subsequence(Vec::from([0, 1]), 0..=2),
        actions in prop::collection::vec((0u8..14, 0u64..7, any_names()), 0..40),
    ) {
        let mut log = cluster(&deployers);
        for (task, action) in (1..).zip(actions) {
            act(&mut log, task, action);
            let (state, deployers) = (&log.state, log.state.deployer_stacks());
            for task in state.tasks().filter(|task| deployers.contains(task.stack.as_deref().unwrap())) {
                task.endpoints.iter().for_each(|id| assert_captures_nothing(state, task, state.endpoint(id).unwrap()));
            }
        }
    }
}
