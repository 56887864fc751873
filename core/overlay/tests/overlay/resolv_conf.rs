//! Reading `resolv.conf` as people and programs write it. The expected results are those of glibc 2.36 for the same
//! file.

use proptest::prelude::*;
use swarm_overlay::resolv_conf::ResolvConf;

fn servers(file: &str) -> Vec<String> {
    let zone = |zone: &Option<String>| zone.as_ref().map_or(String::new(), |zone| format!("%{zone}"));
    let conf = ResolvConf::parse(file.as_bytes());
    conf.servers.iter().map(|server| format!("{}{}", server.ip, zone(&server.zone))).collect()
}

#[test]
fn first_three_servers_are_used() {
    let file =
        "nameserver fe80::1%eth0\nnameserver\t 10.0.0.2 # office\r\nnameserver 127.1\nnameserver 10.0.0.4\n";
    assert_eq!(servers(file), ["fe80::1%eth0", "10.0.0.2", "127.0.0.1"]);
    assert_eq!(servers("nameserver 010.0x10.258"), ["8.16.1.2"]);
}

#[test]
fn invalid_server_lines_are_ignored() {
    let file = "# nameserver 10.0.0.1\n;nameserver 10.0.0.1\n nameserver 10.0.0.1\nnameserver\nnameserver x\n\
                nameserver 10.0.0.256\nnameserver 1.2.3.4.5\nnameserver +1.2.3.4\nNameserver 10.0.0.1\n";
    assert_eq!(servers(file), ["127.0.0.1"], "the default is the host itself");
}

#[test]
fn the_last_search_or_domain_line_counts() {
    let search = |file: &str| ResolvConf::parse(file.as_bytes()).search;
    assert_eq!(search("search a b\nsearch c  d\t\n"), ["c", "d"]);
    assert_eq!(search("search a b\ndomain corp.example ignored\n"), ["corp.example"]);
    assert_eq!(search("domain corp.example\nsearch \ndomain \n"), ["corp.example"]);
}

#[test]
fn host_domain_is_the_default_search_list() {
    let search = |file: &str, host: &str| ResolvConf::parse(file.as_bytes()).search_domain_of(host).search;
    assert_eq!(search("", "h1.corp.example"), ["corp.example"]);
    assert_eq!(search("domain lab.example\n", "h1.corp.example"), ["lab.example"]);
    assert_eq!(search("", "h1"), [""; 0]);
}

#[test]
fn comment_in_latin_1_is_accepted() {
    let conf = ResolvConf::parse(b"# ge\xe4ndert von J\xf6rg\nnameserver 10.0.0.2\nsearch corp.example\n");
    assert_eq!((conf.servers.len(), conf.search), (1, vec!["corp.example".to_owned()]));
    assert_eq!(conf.servers[0].ip.to_string(), "10.0.0.2");
}

#[test]
fn options_have_glibc_defaults_and_limits() {
    let with = |options: &str| {
        let conf = ResolvConf::parse(format!("nameserver 10.0.0.1\noptions {options}\n").as_bytes());
        (conf.server_timeout_s(0), conf.attempts, conf.rotates)
    };
    assert_eq!(with(""), (5, 2, false));
    assert_eq!(with("timeout:1 attempts:3\noptions rotate"), (1, 3, true));
    assert_eq!(with("timeout:99 attempts:99999999999999999999"), (30, 5, false));
    assert_eq!(with("timeout:0 attempts:x"), (1, 1, false));
}

#[test]
fn timeout_of_each_server_is_that_of_glibc() {
    let timeout = |servers: usize, options: &str| {
        let file = "nameserver 10.0.0.1\n".repeat(servers) + options;
        let conf = ResolvConf::parse(file.as_bytes());
        (0..servers).map(|place| conf.server_timeout_s(place)).collect::<Vec<_>>()
    };
    assert_eq!(timeout(2, ""), [5, 5]);
    assert_eq!(timeout(3, ""), [5, 3, 6]);
    assert_eq!(timeout(3, "options timeout:1"), [1, 1, 1]);
}

#[test]
fn options_for_one_server_add_up_the_timeouts() {
    let options = |file: &str| ResolvConf::parse(file.as_bytes()).options_for_one_server().join(" ");
    let (one, other) = ("nameserver 10.0.0.1\n", "nameserver 10.0.0.2\n");
    assert_eq!(options(&format!("{one}options timeout:1 edns0\n")), "timeout:1 edns0");
    assert_eq!(
        options(&format!("{one}{other}options timeout:1 attempts:1 edns0\n")),
        "attempts:1 edns0 timeout:2"
    );
    assert_eq!(options(&format!("{one}{other}")), "timeout:10");
    assert_eq!(options(&format!("{one}{other}options timeout:30\n")), "timeout:30", "glibc allows no more");
}

proptest! {
    #[test]
    fn any_bytes_are_read(file in prop::collection::vec(any::<u8>(), 0..300), line in "[a-z]{4,10} [0-9a-fx.:%]{0,40}") {
        for file in [file, line.into_bytes()] {
            let conf = ResolvConf::parse(&file);
            prop_assert!((1..=3).contains(&conf.servers.len()) && (0..4).all(|place| conf.server_timeout_s(place) > 0));
        }
    }
}
