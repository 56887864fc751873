//! Tests that rules in other programs' tables match exactly the intended interfaces, whatever their names.

use crate::net::{World, must};
use std::collections::BTreeSet;
use swarm_overlay::other_firewalls::{CHAIN, KNOWN_TABLES, Listing, interfaces_without_rule, missing_rules};

#[test]
fn rules_match_interface_names_literally() {
    let world = World::new(1, 1500);
    let ns = &world.hosts[0].ns;
    let load = |text: &str| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        must(ns, &format!("nft -f {}", file.path().display()));
    };
    let look = || must(ns, "nft -a -t list table ip filter");
    let names =
        ["st*", "a*b", "b\\", "b\\*", "$v", "h#x", "gr\u{f6}n", "fourteen-long*", "q\"x", "fifteen--long-*"];
    for name in names {
        must(ns, &format!("ip link add {name} type bridge"));
    }
    let outs: BTreeSet<String> = names.map(String::from).into();
    load("table ip filter { chain FORWARD { type filter hook forward priority 0; policy drop; }; }\n");
    load(&missing_rules(KNOWN_TABLES[0], &Listing::read(&look()), &outs).unwrap());
    let listed = look();
    assert!(listed.contains(&format!("chain {CHAIN} ")), "{listed}");
    assert!(
        listed.contains(r#"oifname "st\*" counter"#),
        "the rule must match only the interface st*: {listed}"
    );
    // All but three interfaces have a rule (see below). One more rule accepts packets to sandboxes.
    assert_eq!(listed.matches("accept").count(), names.len() - 3 + 1, "{listed}");
    let listing = Listing::read(&listed);
    assert_eq!(
        missing_rules(KNOWN_TABLES[0], &listing, &outs),
        None,
        "the loaded rules must be recognised in what nft lists"
    );
    assert_eq!(
        interfaces_without_rule(KNOWN_TABLES[0], &listing, &outs).collect::<Vec<_>>(),
        ["b\\*", "fifteen--long-*", "q\"x"],
        "interfaces for which there can be no rule must be reported"
    );
}
