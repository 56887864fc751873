//! Each way to lose a packet, and the step that names it.

use super::super::tests::{cause, end, fix};
use super::*;
use alloc::vec;
use swarm_model::MacAddr;

const HERE: IpAddr = IpAddr::V4(core::net::Ipv4Addr::new(10, 88, 0, 1));
const THERE: IpAddr = IpAddr::V4(core::net::Ipv4Addr::new(10, 88, 0, 2));

fn seen(requests: &[CapturePoint], answers: &[CapturePoint]) -> HostView {
    HostView {
        requests: requests.iter().copied().collect(),
        answers: answers.iter().copied().collect(),
        ..HostView::default()
    }
}

const ALL: [CapturePoint; 3] = [CapturePoint::Port, CapturePoint::Vxlan, CapturePoint::Wire];

/// Plays a trace from `a` on h1 to `b` on h2 that got no answer.
fn silent(sender: HostView, receiver: Result<HostView, String>) -> (Vec<Step>, Step) {
    let (from, to) = (end("a", "h1"), end("b", "h2"));
    let underlay = Underlay {
        from: HERE,
        to: THERE,
        port: 4789,
        interface: "eth0".into(),
        encrypted: None,
        wireguard_port: None,
    };
    let path = path(&from, &to, Some(underlay), sender, receiver);
    let mut steps = path.steps(false);
    let last = steps.pop().unwrap();
    assert!(steps.iter().all(|step| step.failure.is_none()), "{steps:?}");
    (steps, last)
}

fn path<'a>(
    from: &'a End,
    to: &'a End,
    underlay: Option<Underlay>,
    sender: HostView,
    receiver: Result<HostView, String>,
) -> Path<'a> {
    let [source, target] = [2, 3].map(|number| IpAddr::from([10, 0, 1, number]));
    Path { from, to, network: "my_net", source, target, underlay, sender, receiver, has_port: false }
}

fn with(view: HostView, problem: PathProblem) -> HostView {
    HostView { problems: BTreeSet::from([problem]), ..view }
}

fn rule() -> Option<Rule> {
    let text = "udp dport 4789 drop".into();
    Some(Rule { table: "ip filter".into(), chain: "INPUT".into(), text, is_inside: false })
}

#[test]
fn answered_trace_shows_every_step() {
    let (from, to) = (end("a", "h1"), end("b", "h2"));
    let encrypted = Some(2);
    let underlay = Underlay {
        from: HERE,
        to: THERE,
        port: 4789,
        interface: "eth0".into(),
        encrypted,
        wireguard_port: None,
    };
    let path = path(&from, &to, Some(underlay), seen(&ALL, &ALL), Ok(seen(&ALL, &ALL)));
    let steps = path.steps(true);
    let names: Vec<&str> = steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(names, ["source check", "forwarding", "leaves", "arrives", "guard", "delivered", "answered"]);
    assert!(steps.iter().all(|step| step.failure.is_none()));
    assert!(steps[2].result.contains("encrypted: ESP has counted 2 packets"), "{steps:?}");
}

#[test]
fn trace_on_one_host_has_no_steps_between_hosts() {
    let (from, to) = (end("a", "h1"), end("b", "h1"));
    let port = seen(&[CapturePoint::Port], &[CapturePoint::Port]);
    let steps = path(&from, &to, None, port.clone(), Ok(port)).steps(true);
    assert_eq!(steps.len(), 4, "{steps:?}");
    let lost = path(
        &from,
        &to,
        None,
        seen(&[CapturePoint::Port], &[]),
        Ok(with(HostView::default(), PathProblem::InterfaceDown)),
    );
    let last = lost.steps(false).pop().unwrap();
    assert_eq!(last.name, StepName::Delivered);
    assert!(cause(&last).contains("is down"), "{last:?}");
}

#[test]
fn packets_lost_in_the_sandbox_fail_the_step_sent() {
    let (_, step) = silent(HostView::default(), Ok(HostView::default()));
    assert_eq!(step.name, StepName::Sent);
    assert!(cause(&step).contains("inside a") && fix(&step).contains("nft -a list ruleset"), "{step:?}");
    let (_, step) = silent(HostView { rule: rule(), ..HostView::default() }, Ok(HostView::default()));
    assert!(cause(&step).contains("udp dport 4789 drop"), "{step:?}");
    let (_, step) = silent(with(HostView::default(), PathProblem::NoNeighbour), Ok(HostView::default()));
    assert_eq!(step.name, StepName::Forwarding);
    assert!(cause(&step).contains("neighbor entry"), "{step:?}");
}

#[test]
fn packets_from_a_wrong_address_fail_the_source_check() {
    let sender = with(seen(&[CapturePoint::Port], &[]), PathProblem::SourceRefused);
    let (before, step) = silent(sender, Ok(HostView::default()));
    assert_eq!((step.name, before.len()), (StepName::SourceCheck, 0));
    assert!(cause(&step).contains("MAC"), "{step:?}");
    let (_, step) = silent(seen(&[CapturePoint::Port], &[]), Ok(HostView::default()));
    assert_eq!(step.name, StepName::Forwarding);
}

#[test]
fn packets_lost_on_their_host_fail_the_step_leaves() {
    let sender = || seen(&[CapturePoint::Port, CapturePoint::Vxlan], &[]);
    let (_, step) = silent(with(sender(), PathProblem::NoRoute), Ok(HostView::default()));
    assert_eq!(step.name, StepName::Leaves);
    assert!(
        cause(&step).contains("no route to 10.88.0.2") && fix(&step).contains("on h1: ip route"),
        "{step:?}"
    );
    let (_, step) = silent(with(sender(), PathProblem::SilentNextHop), Err("h2 has no session".into()));
    assert!(
        cause(&step).contains("the host is down") && fix(&step).ends_with("on h2: swarmctl doctor"),
        "{step:?}"
    );
    let (_, step) = silent(sender(), Ok(HostView::default()));
    assert!(cause(&step).contains("firewall on h1"), "{step:?}");
    let (_, step) = silent(HostView { rule: rule(), ..sender() }, Ok(HostView::default()));
    let accept = "nft insert rule ip filter INPUT ip saddr { 10.88.0.1, 10.88.0.2 } ip daddr { 10.88.0.1, 10.88.0.2 } udp dport 4789 accept";
    assert_eq!(fix(&step), format!("on h1: {accept}"));
}

#[test]
fn setting_that_loses_packets_is_named_where_they_are_lost() {
    let macs = (MacAddr([2, 0, 0, 0, 0, 9]), MacAddr([2, 0, 0, 0, 0, 3]));
    let refusal = Misconfiguration::refusal(
        "the route `blackhole 10.88.0.2/32`",
        "ip route del blackhole 10.88.0.2/32".into(),
    );
    let next_hop = Misconfiguration::next_hop(THERE, "eth0", macs);
    let reverse_path = Misconfiguration::reverse_path("eth0", "eth1", HERE);
    let neighbour = Misconfiguration::neighbour([10, 0, 1, 3].into(), "eth0", macs);
    let all = [refusal, next_hop, reverse_path, neighbour];
    let having =
        |view: HostView, one: &Misconfiguration| HostView { misconfigurations: vec![one.clone()], ..view };
    let on_way = [CapturePoint::Port, CapturePoint::Vxlan];
    for (sender, receiver, name, expected) in [
        (
            having(seen(&on_way, &[]), &all[0]),
            HostView::default(),
            StepName::Leaves,
            "on h1: ip route del blackhole 10.88.0.2/32",
        ),
        (
            having(seen(&ALL, &[]), &all[1]),
            HostView::default(),
            StepName::Arrives,
            "on h1: ip neigh del 10.88.0.2 dev eth0",
        ),
        (
            seen(&ALL, &[]),
            having(seen(&[CapturePoint::Wire], &[]), &all[2]),
            StepName::Guard,
            "on h2: sysctl -w net.ipv4.conf.eth0.rp_filter=2 >/etc/sysctl.d/zz-net.ipv4.conf.eth0.rp_filter.conf",
        ),
        (
            having(seen(&[CapturePoint::Port], &[]), &all[3]),
            HostView::default(),
            StepName::Forwarding,
            "on h1: nsenter --net=/run/swarmd/netns/a ip neigh del 10.0.1.3 dev eth0",
        ),
    ] {
        let (_, step) = silent(sender, Ok(receiver));
        assert_eq!((step.name, fix(&step)), (name, expected));
    }
    // The same settings are not named for packets that are lost at another place.
    let everything = |view: HostView| HostView { misconfigurations: all[..3].to_vec(), ..view };
    let (_, step) = silent(everything(seen(&ALL, &[])), Ok(everything(seen(&ALL, &[]))));
    assert!(cause(&step).contains("ignores pings"), "{step:?}");
    let back = everything(seen(&[CapturePoint::Port, CapturePoint::Vxlan, CapturePoint::Wire], &on_way));
    let (_, step) = silent(seen(&ALL, &[]), Ok(back));
    assert_eq!((step.name, fix(&step)), (StepName::Answered, "on h2: ip route del blackhole 10.88.0.2/32"));
}

#[test]
fn packets_lost_between_the_hosts_fail_the_step_arrives() {
    let (_, step) = silent(seen(&ALL, &[]), Ok(HostView::default()));
    assert_eq!(step.name, StepName::Arrives);
    assert!(cause(&step).contains("UDP 4789 from 10.88.0.1 to 10.88.0.2"), "{step:?}");
    assert!(fix(&step).contains("allow UDP 4789"), "{step:?}");
    let (_, step) = silent(seen(&ALL, &[]), Err("h2 has no session with a manager".into()));
    assert!(cause(&step).contains("h2 has no session") && fix(&step).contains("swarmctl doctor"), "{step:?}");
}

#[test]
fn packets_dropped_by_the_other_host_fail_the_step_guard() {
    let (_, step) = silent(seen(&ALL, &[]), Ok(seen(&[CapturePoint::Wire], &[])));
    assert_eq!(step.name, StepName::Guard);
    assert!(
        cause(&step).contains("firewall of h2")
            && fix(&step)
                .ends_with("-s 10.88.0.1,10.88.0.2 -d 10.88.0.1,10.88.0.2 -p udp --dport 4789 -j ACCEPT")
    );
    let named = HostView { rule: rule(), ..seen(&[CapturePoint::Wire], &[]) };
    let (_, step) = silent(seen(&ALL, &[]), Ok(named));
    assert!(
        cause(&step).contains("chain INPUT") && fix(&step).contains("on h2: nft insert rule"),
        "{step:?}"
    );
    let (_, step) =
        silent(seen(&ALL, &[]), Ok(with(seen(&[CapturePoint::Wire], &[]), PathProblem::NotMember)));
    assert!(cause(&step).contains("does not know that h1"), "{step:?}");
}

#[test]
fn packets_without_an_answer_fail_the_last_steps() {
    let (_, step) = silent(seen(&ALL, &[]), Ok(seen(&[CapturePoint::Vxlan, CapturePoint::Wire], &[])));
    assert_eq!(step.name, StepName::Delivered);
    let (before, step) = silent(seen(&ALL, &[]), Ok(seen(&ALL, &[])));
    assert_eq!((step.name, before.len()), (StepName::Answered, 6));
    assert!(cause(&step).contains("ignores pings"), "{step:?}");
    let (_, step) = silent(seen(&ALL, &[]), Ok(HostView { rule: rule(), ..seen(&ALL, &[]) }));
    assert!(cause(&step).contains("inside b") && fix(&step).starts_with("on h2: nsenter"), "{step:?}");
}

#[test]
fn connection_that_is_delivered_leaves_the_rest_to_the_port() {
    let (from, to) = (end("a", "h1"), end("b", "h2"));
    let silent = Path { has_port: true, ..path(&from, &to, None, seen(&ALL, &[]), Ok(seen(&ALL, &[]))) };
    let steps = silent.steps(false);
    assert!(silent.is_delivered() && steps.iter().all(|step| step.failure.is_none()));
    assert_eq!(steps.last().unwrap().name, StepName::Delivered);
}

#[test]
fn lost_answer_is_not_taken_for_a_lost_request() {
    for (sender, receiver, said) in [
        (vec![], vec![CapturePoint::Port], "h2 has no forwarding entry for a"),
        (
            vec![],
            vec![CapturePoint::Port, CapturePoint::Vxlan],
            "a firewall on h2 drops UDP 4789 to 10.88.0.1",
        ),
        (vec![], ALL.to_vec(), "UDP 4789 from 10.88.0.2 to 10.88.0.1 is dropped between the hosts"),
        (vec![CapturePoint::Wire], ALL.to_vec(), "the firewall of h1 drops UDP 4789"),
        (vec![CapturePoint::Vxlan, CapturePoint::Wire], ALL.to_vec(), "h1 does not forward them"),
        (ALL.to_vec(), ALL.to_vec(), "inside a"),
    ] {
        let (before, step) = silent(seen(&ALL, &sender), Ok(seen(&ALL, &receiver)));
        assert_eq!((step.name, before.len()), (StepName::Answered, 6));
        assert!(cause(&step).contains(said), "{said}: {step:?}");
        assert!(step.result.contains("b replies"), "{step:?}");
    }
}

#[test]
fn refusal_counts_as_an_answer_only_if_the_request_was_delivered() {
    let (nothing, delivered) = (HostView::default(), seen(&ALL, &[]));
    assert!(is_answered(Reply::Open, &nothing, Some(&nothing)));
    assert!(
        !is_answered(Reply::Refused, &nothing, Some(&nothing)),
        "a firewall inside the sandbox refused it"
    );
    assert!(is_answered(Reply::Refused, &nothing, Some(&delivered)));
    assert!(is_answered(Reply::Refused, &nothing, None));
    assert!(!is_answered(Reply::Silent, &nothing, Some(&delivered)));
}
