//! Letting packets through the rules of Docker, firewalld and `iptables`. The texts are printed by `nft`.

use std::collections::BTreeSet;
use swarm_overlay::other_firewalls::{Chains, KNOWN_TABLES, Listing, missing_rules, removal};

const DOCKER: &str = r#"table ip filter {
	chain FORWARD { # handle 2
		type filter hook forward priority filter; policy drop;
		counter packets 7 bytes 90 jump DOCKER-USER # handle 7
		oifname "docker0" ct state related,established counter packets 0 bytes 0 accept # handle 8
	}
}"#;
const USER_CHAIN: &str = r#"table ip filter {
	chain DOCKER-USER { # handle 5
		iifname "eth0" ip saddr 192.0.2.7 counter packets 0 bytes 0 drop # handle 9
		counter packets 0 bytes 0 return # handle 10
	}
}"#;

/// The interfaces through which sandboxes reach the external network.
fn outs(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn listing(texts: &[&str]) -> Listing {
    Listing::read(&texts.join("\n"))
}

/// A chain of `ip filter` with these rules. Their handles count from 11.
fn chain(name: &str, rules: &[&str]) -> String {
    let rules = rules.iter().zip(11..).map(|(rule, handle)| format!("\t\t{rule} # handle {handle}\n"));
    let hook =
        if name == "FORWARD" { "\t\ttype filter hook forward priority filter; policy drop;\n" } else { "" };
    format!("\tchain {name} {{ # handle 2\n{hook}{}\t}}\n", rules.collect::<String>())
}

#[test]
fn jump_goes_after_user_rules_in_dockers_chain() {
    let text = missing_rules(KNOWN_TABLES[0], &listing(&[DOCKER, USER_CHAIN]), &outs(&["eth0"])).unwrap();
    assert!(text.contains("insert rule ip filter DOCKER-USER handle 10 counter jump SWARMD"), "{text}");
    assert!(text.contains(r#"SWARMD iifname "swarm_gwbridge" oifname "eth0" counter accept"#), "{text}");
    assert!(!text.contains("delete") && !text.contains("FORWARD"), "{text}");
}

#[test]
fn correct_rules_stay_and_others_are_replaced() {
    let user_chain = USER_CHAIN.replace(
        "\t\tcounter packets 0 bytes 0 return",
        "\t\t counter packets 3 bytes 4 jump SWARMD comment \"swarmd\" # handle 12\n\t\tcounter packets 0 bytes 0 return",
    );
    // The first rule is written as after `iptables-restore`, and the second has a comment.
    let ours = "chain SWARMD { # handle 6\n iifname \"swarm_gwbridge\" oifname \"eth0\"  counter packets 0 bytes 0 accept # handle 11\n \
                oifname \"swarm_gwbridge\" counter packets 1 bytes 2 accept comment \"x\" # handle 13\n}";
    let listing = listing(&[DOCKER, &user_chain, ours]);
    assert_eq!(missing_rules(KNOWN_TABLES[0], &listing, &outs(&["eth0"])), None);
    let moved = missing_rules(KNOWN_TABLES[0], &listing, &outs(&["eth1"])).unwrap();
    assert!(
        moved.contains("delete rule ip filter DOCKER-USER handle 12") && moved.contains("eth1"),
        "{moved}"
    );
    let closed = removal(KNOWN_TABLES[0], &listing);
    assert!(closed.contains("handle 12") && closed.ends_with("delete chain ip filter SWARMD\n"), "{closed}");
}

#[test]
fn after_a_flush_the_jump_moves_to_forward() {
    let empty = "chain DOCKER-USER { # handle 5\n}\nchain SWARMD { # handle 6\n}";
    let text =
        missing_rules(KNOWN_TABLES[0], &listing(&[&chain("FORWARD", &[]), empty]), &outs(&["eth0"])).unwrap();
    assert!(text.contains("add rule ip filter FORWARD counter jump SWARMD"), "{text}");
    // Docker restores its rules: the jump moves back to the users' chain.
    let back =
        DOCKER.replace("\t\toifname", "\t\tcounter packets 0 bytes 0 jump SWARMD # handle 20\n\t\toifname");
    let text =
        missing_rules(KNOWN_TABLES[0], &listing(&[&back, USER_CHAIN, empty]), &outs(&["eth0"])).unwrap();
    assert!(text.contains("delete rule ip filter FORWARD handle 20"), "{text}");
    assert!(text.contains("DOCKER-USER handle 10"), "{text}");
}

/// Each case is a list of rules, and the handle of the one that the jump belongs before. `None`: at the end.
#[test]
fn rules_that_drop_particular_packets_stay_first() {
    let others = [
        chain("ufw-user-forward", &["ip saddr 192.0.2.7 counter packets 0 bytes 0 drop"]),
        chain("ufw-reject-forward", &["counter packets 0 bytes 0 reject"]),
        chain("zones", &["iifname \"eth1\" goto public", "goto public"]),
        chain("public", &["ip saddr 192.0.2.7 drop", "reject with icmpx admin-prohibited"]),
        chain("rest", &["ip daddr 192.0.2.8 accept", "return", "drop"]),
        // The content of SWARMD is correct, so only the position of the jump matters.
        chain(
            "SWARMD",
            &["iifname \"swarm_gwbridge\" oifname \"eth0\" accept", "oifname \"swarm_gwbridge\" accept"],
        ),
    ];
    let cases: [(&[&str], Option<u64>); 9] = [
        (&["ip saddr 192.0.2.7 counter packets 1 bytes 2 drop"], None),
        (&["ip saddr 192.0.2.7 drop", "drop"], Some(12)),
        (&["log prefix \"to drop \"", "ct state invalid drop", "reject with icmp host-prohibited"], Some(13)),
        (&["jump ufw-user-forward", "jump ufw-reject-forward"], Some(12)),
        (&["ip saddr 192.0.2.7 drop", "jump zones", "ct state invalid drop"], Some(12)),
        (&["jump rest", "xt match \"multiport\" xt target \"REJECT\"", "xt target \"REJECT\""], Some(13)),
        (&["iifname \"eth0\" ip protocol tcp drop", "accept"], Some(12)),
        (&["goto rest"], Some(11)),
        (&["oifname \"virbr0\" drop", "iifname \"eth0\" oifname \"eth1\" drop"], None),
    ];
    for (rules, before) in cases {
        let decide = |rules: &[&str]| {
            let text = others.concat() + &chain("FORWARD", rules);
            missing_rules(KNOWN_TABLES[0], &Listing::read(&text), &outs(&["eth0"]))
        };
        let wanted = match before {
            Some(handle) => format!("insert rule ip filter FORWARD handle {handle} counter jump SWARMD"),
            None => "add rule ip filter FORWARD counter jump SWARMD".to_owned(),
        };
        let text = decide(rules).unwrap();
        assert!(text.contains(&wanted), "{rules:?}: {text}");
        let place = before.map_or(rules.len(), |handle| usize::try_from(handle).unwrap() - 11);
        let there = [&rules[..place], &["jump SWARMD"], &rules[place..]].concat();
        assert_eq!(decide(&there), None, "{there:?} is right");
    }
}

#[test]
fn jump_moves_only_behind_new_dropping_rules() {
    let decide = |rules: &[&str]| {
        let ours =
            ["iifname \"swarm_gwbridge\" oifname \"eth0\" accept", "oifname \"swarm_gwbridge\" accept"];
        let text = chain("SWARMD", &ours) + &chain("FORWARD", rules);
        missing_rules(KNOWN_TABLES[0], &Listing::read(&text), &outs(&["eth0"]))
    };
    assert_eq!(decide(&["jump SWARMD", "iifname \"virbr0\" accept", "oifname \"virbr0\" reject"]), None);
    let text = decide(&["jump SWARMD", "iifname \"eth0\" accept", "ip saddr 192.0.2.7 drop"]).unwrap();
    assert!(text.contains("delete rule ip filter FORWARD handle 11\nadd rule ip filter FORWARD "), "{text}");
    let text = decide(&["drop", "jump SWARMD"]).unwrap();
    assert!(text.contains("insert rule ip filter FORWARD handle 11 "), "{text}");
}

#[test]
fn table_that_drops_nothing_is_left_alone() {
    let idle = "chain FORWARD { # handle 2\n type filter hook forward priority filter; policy accept;\n}";
    assert_eq!(missing_rules(KNOWN_TABLES[0], &listing(&[idle]), &outs(&["eth0"])), None);
    let text =
        missing_rules(KNOWN_TABLES[0], &listing(&[idle, "chain SWARMD { # handle 6\n}"]), &outs(&["eth0"]));
    assert!(text.unwrap().contains("delete chain"), "a chain that is no longer needed is deleted");
}

#[test]
fn unknown_dropping_table_is_reported() {
    let text = "table inet filter {\n\tchain input {\n\t\ttype filter hook input priority filter; policy drop;\n\t}\n\tchain \
                forward {\n\t\ttype filter hook forward priority filter; policy drop;\n\t}\n}\ntable inet swarmd {\n\tchain \
                forward {\n\t\ttype filter hook forward priority filter - 10; policy drop;\n\t}\n}\ntable inet firewalld_policy_drop {\n\tchain \
                filter_forward {\n\t\ttype filter hook forward priority filter + 9; policy drop;\n\t}\n}\ntable ip filter {\n\tchain \
                FORWARD {\n\t\ttype filter hook forward priority filter; policy drop;\n\t}\n}\n";
    let chains = Chains::read(text);
    assert_eq!(chains.unknown().collect::<Vec<_>>(), [("inet filter", "forward")]);
    assert!(chains.has("ip filter", "FORWARD") && !chains.has("ip filter", "DOCKER-USER"));
}

proptest::proptest! {
    #[test]
    fn any_text_is_read_without_panic(text: String, rule: String) {
        let listed = Listing::read(&(text.clone() + &chain("FORWARD", &[&rule.replace('\n', " "), "jump SWARMD"])));
        let _ = (missing_rules(KNOWN_TABLES[0], &listed, &BTreeSet::new()), Chains::read(&text).unknown().count());
    }
}

#[test]
fn chain_that_accepts_both_directions_does_not_block_sandboxes() {
    let accepts = |rules: &[&str]| {
        let inside = chain("inside", &[r#"iifname "swarm_gwbridge" accept"#]);
        listing(&[&chain("FORWARD", rules), &inside]).accepts_sandboxes("FORWARD", &outs(&["eth0"]))
    };
    let (out, back) = (r#"iifname "swarm_gwbridge" accept"#, r#"oifname "swarm_gwbridge" accept"#);
    let answers = "ct state established,related accept";
    for rules in [
        &[out, back][..],
        &[answers, out],
        &["ct state vmap { invalid : drop, established : accept, related : accept }", out],
        &[
            "iifname \"lan0\" drop",
            r#"iifname "swarm_gwbridge" oifname "eth0" counter packets 0 bytes 0 accept"#,
            back,
        ],
        &[r#"iifname { "lan0", "swarm_gwbridge" } accept"#, r#"oifname "swarm*" accept"#],
        &[r#"iifname vmap { "lan0" : drop, "swarm_gwbridge" : jump inside }"#, back],
        &["iifname @trusted accept", "oifname @trusted accept"],
        &["iifname != \"lan0\" accept"],
        &["jump inside", back],
        &["ip saddr 172.18.0.0/16 accept", "ip daddr 172.18.0.0/16 accept"],
        &["meta l4proto { icmp, tcp, udp } accept"],
        &["accept"],
    ] {
        assert!(accepts(rules), "a false alarm about {rules:?}");
    }
    for rules in [
        &[][..],
        &[out],
        &[back],
        &[answers],
        &["iifname \"lan0\" accept", "oifname \"lan0\" accept", answers],
        &["icmp type echo-request accept", "tcp dport 22 accept", answers],
        &["ip protocol icmp accept", "ip daddr 192.0.2.7 accept", answers],
        &["drop", out, back],
    ] {
        assert!(!accepts(rules), "{rules:?} do not accept everything");
    }
}

#[test]
fn only_ipv4_nat_tables_of_other_programs_can_masquerade() {
    let table = |name: &str, kind: &str| {
        format!(
            "table {name} {{\n\tchain out {{\n\t\ttype {kind} hook postrouting priority srcnat; policy accept;\n\t}}\n}}\n"
        )
    };
    let tables =
        [("ip docker-bridges", "nat"), ("ip6 nat", "nat"), ("inet swarmd", "nat"), ("ip mangle", "filter")];
    let chains = Chains::read(&tables.map(|(name, kind)| table(name, kind)).concat());
    assert_eq!(chains.source_nat_tables(), BTreeSet::from(["ip docker-bridges"]));
}

#[test]
fn host_has_the_firewalls_that_filter_its_own_packets() {
    use swarm_model::Firewall::{Firewalld, Iptables, Nftables, Ufw};
    let table = |name: &str, hook: &str, other_chain: &str| {
        format!(
            "table {name} {{\n\tchain c {{\n\t\ttype filter hook {hook} priority filter; policy accept;\n\t}}\n\
             \tchain {other_chain} {{\n\t}}\n}}\n"
        )
    };
    let only_docker = table("ip filter", "forward", "DOCKER-USER")
        + &table("ip raw", "prerouting", "x")
        + &table("inet swarmd-wire", "input", "x");
    for (more, expected) in [
        (String::new(), vec![]),
        (table("ip filter", "input", "ufw-user-input") + &table("ip6 filter", "input", "x"), vec![Ufw]),
        (table("ip filter", "input", "ufw-before-input"), vec![Iptables]),
        (
            table("inet filter", "output", "x") + &table("inet firewalld", "input", "x"),
            vec![Firewalld, Nftables],
        ),
    ] {
        assert_eq!(
            Vec::from_iter(Chains::read(&(only_docker.clone() + &more)).firewalls().unwrap()),
            expected,
            "{more}"
        );
    }
    let unknown = table("inet f2b-table", "input", "x");
    assert_eq!(Chains::read(&unknown).firewalls(), None);
    assert_eq!(
        Chains::read(&(unknown + &table("ip filter", "input", "ufw-user-input"))).firewalls(),
        Some([Ufw].into())
    );
}
