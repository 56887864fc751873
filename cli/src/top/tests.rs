//! Draws clusters of several sizes into a buffer, and presses keys.

use super::app::{App, Next};
use super::draw::{Theme, draw};
use super::overview::overview;
use crate::live::{Link, Model, Rates};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::style::{Color, Modifier};
use std::time::{Duration, Instant};
use swarm_proto::v1;

const HOSTILE: &str = "\u{1b}]0;owned\u{7}\u{1b}[2J\r\nweb";
const EPOCH_MS: u64 = 1_790_000_000_000;

fn node(number: usize) -> v1::Node {
    let state = if number == 2 { v1::NodeState::Down } else { v1::NodeState::Ready };
    let reachability = if number == 0 { v1::Reachability::Leader } else { v1::Reachability::Reachable };
    let is_manager = number < 3;
    v1::Node {
        id: format!("node{number}"),
        hostname: format!("h{}", number + 1),
        role: if is_manager { v1::Role::Manager } else { v1::Role::Worker }.into(),
        availability: v1::Availability::Active.into(),
        status: Some(v1::NodeStatus { state: state.into(), ..Default::default() }),
        manager: is_manager
            .then(|| v1::ManagerInfo { reachability: reachability.into(), ..Default::default() }),
        ..Default::default()
    }
}

fn endpoint(number: usize, nodes: usize, networks: usize) -> v1::Endpoint {
    v1::Endpoint {
        id: format!("endpoint{number}"),
        name: if number == 1 { HOSTILE.into() } else { format!("web{number}") },
        node: format!("node{}", number % nodes),
        network: format!("net{}", number % networks),
        sandbox: format!("task{number}"),
        addresses: vec![format!("10.0.{}.{}/24", number % networks, number / networks % 250 + 2)],
        ..Default::default()
    }
}

fn network(number: usize) -> v1::Network {
    let spec = v1::NetworkSpec { name: format!("shop{number}"), ..Default::default() };
    let subnet = v1::Subnet { cidr: format!("10.0.{number}.0/24"), ..Default::default() };
    v1::Network { id: format!("net{number}"), spec: Some(spec), subnets: vec![subnet], ..Default::default() }
}

/// An app that shows a cluster of this size. The third node is down. Endpoint N receives N times 1000 bytes per second.
fn app(nodes: usize, networks: usize, endpoints: usize) -> App {
    let mut model = Model::new("h1".into());
    let finding = v1::Finding {
        severity: v1::Severity::Broken.into(),
        what: "h3 is down".into(),
        breaks: "its endpoints cannot be reached".into(),
        cure: "start swarmd on h3".into(),
        ..Default::default()
    };
    model.set_cluster(v1::GetClusterResponse {
        quorum: Some(v1::Quorum { managers: 3, reachable: 2, leader: "node0".into(), ..Default::default() }),
        findings: vec![finding],
        ..Default::default()
    });
    model.set_nodes((0..nodes).map(node).collect());
    model.set_networks((0..networks).map(network).collect());
    model.set_endpoints(None, (0..endpoints).map(|number| endpoint(number, nodes, networks)).collect());
    let spec = r#"{"TaskTemplate":{"ContainerSpec":{"Image":"web:1@sha256:0"}}}"#;
    let service = |name: &str, running| v1::Service {
        id: format!("{name}-id"),
        name: name.into(),
        document: spec.into(),
        running,
        wanted: 2,
        ..Default::default()
    };
    let task = |number: usize| v1::Task {
        id: format!("task{number}"),
        service: "web-id".into(),
        node: format!("node{number}"),
        wanted: true,
        ..Default::default()
    };
    if nodes == 3 {
        model.set_services(vec![service("web", 2), service("mail", 1)], vec![task(0), task(1)]);
        let usage = Some(v1::Usage {
            nano_cpus: 1_500_000_000,
            memory_bytes: Some(3 << 20),
            memory_limit_bytes: Some(4 << 20),
            ..Default::default()
        });
        model.set_usage(&[v1::TaskStats {
            service: "web-id".into(),
            node: "node0".into(),
            usage,
            ..Default::default()
        }]);
    }
    for second in 1..=3 {
        let attributes = [("node".to_owned(), "h1".to_owned()), ("network".into(), "shop".into())].into();
        model.add_event(v1::ClusterEvent {
            at_ms: EPOCH_MS + second * 1000,
            r#type: "endpoint".into(),
            action: "create".into(),
            name: format!("web{second}"),
            attributes,
            ..Default::default()
        });
    }
    let mut app = App::default();
    app.refresh(overview(&model, &rates(nodes, endpoints)), Link::Live);
    app
}

fn rates(nodes: usize, endpoints: usize) -> Rates {
    let (mut rates, begun) = (Rates::default(), Instant::now());
    for second in [1, 2] {
        for node in (0..nodes).filter(|node| *node != 2) {
            let traffic = |number: usize| {
                let bytes = second * 1000 * number as u64;
                let received = v1::PacketCounters { bytes, packets: bytes / 100, dropped: 0 };
                let sent = v1::PacketCounters::default();
                v1::EndpointTraffic {
                    endpoint: format!("endpoint{number}"),
                    received: Some(received),
                    sent: Some(sent),
                }
            };
            let endpoints = (0..endpoints).filter(|number| number % nodes == node).map(traffic).collect();
            let traffic = v1::Traffic { clock_ms: second * 1000, endpoints };
            rates.add(format!("node{node}"), Some(traffic), begun + Duration::from_secs(second));
        }
    }
    rates
}

/// The screen as text, without trailing spaces.
fn screen(app: &mut App, (width, height): (u16, u16), has_colour: bool) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| draw(frame, app, Theme { has_colour })).unwrap();
    let buffer = terminal.backend().buffer();
    let is_coloured = buffer.content.iter().any(|cell| cell.fg != Color::Reset || cell.bg != Color::Reset);
    assert_eq!(is_coloured, has_colour);
    let lines = buffer.content.chunks(usize::from(width));
    let text: String = lines
        .map(|line| line.iter().map(|cell| cell.symbol()).collect::<String>().trim_end().to_owned() + "\n")
        .collect();
    assert!(!text.chars().any(|c| c != '\n' && swarm_model::is_control_character(c)), "{text:?}");
    text
}

fn press(app: &mut App, keys: &[KeyCode]) {
    for key in keys {
        assert_eq!(app.press(KeyEvent::new(*key, KeyModifiers::NONE)), Next::Stay);
        // Draw after each key, as the program does.
        screen(app, (80, 24), true);
    }
}

fn write(app: &mut App, text: &str) {
    press(app, &text.chars().map(KeyCode::Char).collect::<Vec<_>>());
}

/// The first words of the lines of the list.
fn names(screen: &str) -> Vec<&str> {
    let lines = screen.lines().skip(4).take_while(|line| !line.is_empty() && !line.starts_with("EVENTS"));
    lines.filter_map(|line| line.split_whitespace().next()).collect()
}

#[test]
fn small_cluster_fits_into_a_small_terminal() {
    let expected = "\
3 nodes (1 not ready), 2 networks, 6 endpoints; 2 of 3 managers, leader h1
Problem: h3 is down
[Nodes] Services  Networks  Endpoints  Problems  Events   by traffic
NODE              STATE   ROLE    PROBLEMS ENDPOINTS   IN/S  OUT/S PACKETS DROPS
h3                down    manager        0         2      -      -       -     -
h2                ready   manager        0         2   5.0k      0      50     0
h1                ready   leader         0         2   3.0k      0      30     0












EVENTS
14:13:23 Endpoint web3 joined shop on h1.
14:13:22 Endpoint web2 joined shop on h1.
14:13:21 Endpoint web1 joined shop on h1.
q quit  ? help  / filter  s sort  Enter open  Esc back  Tab next list
";
    assert_eq!(screen(&mut app(3, 2, 6), (80, 24), false), expected);
}

#[test]
fn large_cluster_is_sorted_by_traffic_and_can_be_scrolled() {
    let mut app = app(300, 40, 5_000);
    for size in [(80, 24), (200, 60)] {
        let shown = screen(&mut app, size, true);
        // Nodes that are down come first. The last endpoints have the most traffic.
        assert_eq!(names(&shown)[..3], ["h3", "h200", "h199"], "{shown}");
        assert!(names(&shown).len() >= usize::from(size.1) * 3 / 5, "{shown}");
        assert!(shown.contains("300 nodes (1 not ready), 40 networks, 5000 endpoints"), "{shown}");
    }
    press(&mut app, &[KeyCode::End]);
    assert_eq!(names(&screen(&mut app, (80, 24), true)).last(), Some(&"h201"));
    // The third `s` sorts by name.
    write(&mut app, "sss");
    press(&mut app, &[KeyCode::Home]);
    assert_eq!(names(&screen(&mut app, (80, 24), true))[..3], ["h1", "h2", "h3"]);
}

#[test]
fn selected_entry_is_followed_while_the_order_changes() {
    let mut app = app(300, 40, 5_000);
    press(&mut app, &[KeyCode::Down, KeyCode::Char('s'), KeyCode::Char('s'), KeyCode::Char('s')]);
    let marked = |app: &mut App| {
        let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
        terminal.draw(|frame| draw(frame, app, Theme { has_colour: false })).unwrap();
        let cells = &terminal.backend().buffer().content;
        let marked = cells.iter().filter(|cell| cell.modifier.contains(Modifier::REVERSED));
        marked.map(|cell| cell.symbol()).collect::<String>()
    };
    assert!(marked(&mut app).starts_with("h200 "));
}

#[test]
fn nodes_and_networks_open_to_their_endpoints_and_those_to_details() {
    let mut app = app(3, 2, 6);
    press(&mut app, &[KeyCode::Tab, KeyCode::Tab, KeyCode::Down, KeyCode::Enter]);
    let shown = screen(&mut app, (80, 24), true);
    assert!(shown.contains("[Networks > shop1]"), "{shown}");
    assert_eq!(names(&shown).len(), 3, "{shown}");
    assert_eq!(app.nodes_with_traffic().into_iter().collect::<Vec<_>>(), ["node0", "node1"]);
    write(&mut app, "/web3 SHOP1");
    press(&mut app, &[KeyCode::Enter, KeyCode::Enter]);
    let details = screen(&mut app, (80, 24), true);
    assert!(details.contains("10.0.1.3/24") && details.contains("3.0kB in 30 packets"), "{details}");
    assert_eq!(app.nodes_with_traffic().into_iter().collect::<Vec<_>>(), ["node0"]);
    // Closes the details, clears the filter, and closes the network.
    for lines in [1, 3, 2] {
        press(&mut app, &[KeyCode::Esc]);
        assert_eq!(names(&screen(&mut app, (80, 24), true)).len(), lines);
    }
    press(&mut app, &[KeyCode::Left, KeyCode::Left, KeyCode::Enter]);
    assert!(screen(&mut app, (80, 24), true).contains("[Nodes > h3]"));
    press(&mut app, &[KeyCode::Tab; 4]);
    press(&mut app, &[KeyCode::Enter]);
    assert!(screen(&mut app, (80, 24), true).contains("start swarmd on h3"));
}

#[test]
fn services_with_too_few_containers_come_first_and_open_to_their_endpoints() {
    let mut app = app(3, 2, 6);
    press(&mut app, &[KeyCode::Tab]);
    let shown = screen(&mut app, (80, 24), false);
    let lines: Vec<Vec<&str>> =
        shown.lines().skip(4).take(2).map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines[0][..8], ["mail", "1/2", "0", "web:1", "-", "-", "-", "0"], "{shown}");
    assert_eq!(lines[1][..8], ["web", "2/2", "2", "web:1", "150.0%", "3MiB", "75%", "1.0k"], "{shown}");
    press(&mut app, &[KeyCode::Down, KeyCode::Enter]);
    assert_eq!(names(&screen(&mut app, (80, 24), true)).len(), 2);
}

#[test]
fn only_lists_with_usage_are_sorted_by_it() {
    let mut app = app(3, 2, 6);
    write(&mut app, "sssss");
    let shown = screen(&mut app, (120, 24), true);
    assert!(shown.contains("by memory") && shown.contains("3MiB"), "{shown}");
    assert_eq!(names(&shown), ["h3", "h1", "h2"]);
    press(&mut app, &[KeyCode::Tab, KeyCode::Tab]);
    assert!(screen(&mut app, (120, 24), true).contains("by traffic"));
}

#[test]
fn lost_connection_and_removed_entries_are_reported() {
    let mut app = app(3, 2, 6);
    press(&mut app, &[KeyCode::Tab, KeyCode::Tab, KeyCode::Tab, KeyCode::Down, KeyCode::Enter]);
    app.refresh(Default::default(), Link::Lost("the daemon\u{1b}[2J stops".into()));
    let shown = screen(&mut app, (80, 24), true);
    assert!(shown.contains(r"Disconnected, retrying: the daemon\u{1b}[2J stops"), "{shown}");
    assert!(shown.contains("no longer exists"), "{shown}");
    press(&mut app, &[KeyCode::Esc, KeyCode::Down, KeyCode::PageDown, KeyCode::End, KeyCode::Enter]);
}

#[test]
fn tiny_terminal_shows_entries_with_the_columns_that_fit() {
    let expected = "\
[Nodes] Services  Ne
NODE         STATE
h3           down
h2           ready
h1           ready
";
    assert_eq!(screen(&mut app(3, 2, 6), (20, 5), false), expected);
    let mut app = app(3, 2, 6);
    press(&mut app, &[KeyCode::Char('/')]);
    let shown = screen(&mut app, (20, 5), false);
    assert!(shown.contains("Filter: _") && shown.contains("h2"), "{shown}");
}

#[test]
fn any_size_can_be_drawn() {
    let mut app = app(3, 2, 6);
    for keys in [vec![], vec![KeyCode::Enter], vec![KeyCode::Char('?')]] {
        press(&mut app, &keys);
        for (width, height) in [(1, 1), (1, 50), (7, 3), (30, 5), (500, 2)] {
            let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
            terminal.draw(|frame| draw(frame, &mut app, Theme { has_colour: true })).unwrap();
        }
    }
}
