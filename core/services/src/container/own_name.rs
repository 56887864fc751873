//! Makes a service's name resolve to the container itself if its health check calls that name, as it does under Compose.
//!
//! The virtual IP would send the check to another replica, and during an update to the old version. A service without a virtual IP is left
//! alone, because its tasks may find their peers by that name.

use super::ContainerNetwork;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_spec::ContainerSpec;

/// The entries for `/etc/hosts`, each as `NAME:ADDRESS`.
pub fn own_hosts(container: &ContainerSpec, networks: &[ContainerNetwork]) -> Vec<String> {
    let mut hosts = container.extra_hosts();
    let given = hosts.len();
    for (name, ip) in networks.iter().flat_map(|network| &network.own_names) {
        let is_taken = hosts.iter().any(|entry| entry.split(':').next() == Some(name));
        if !is_taken && health_check_calls(container, name) {
            hosts.push(format!("{name}:{ip}"));
        }
    }
    hosts.split_off(given)
}

/// True if the health check has the name as a word, directly or in a variable that it uses.
pub fn health_check_calls(container: &ContainerSpec, name: &str) -> bool {
    let test = || container.healthcheck.test.iter().skip(1).map(String::as_str);
    let variables = container.env.iter().filter_map(|entry| entry.split_once('='));
    let used = variables.filter(|(variable, _)| test().any(|part| has_word(part, variable)));
    test().chain(used.map(|(_, value)| value)).any(|text| has_word(text, name))
}

/// The path of a URL does not count.
fn has_word(text: &str, word: &str) -> bool {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"_.-/".contains(c));
    words
        .filter_map(|own| own.trim_start_matches("//").split('/').next())
        .any(|own| own.eq_ignore_ascii_case(word))
}

#[cfg(test)]
#[test]
fn only_a_whole_name_in_the_check_or_its_variables_counts() {
    let calls = |test: &str| {
        let mut container =
            ContainerSpec { env: ["URL=http://web:80/".into()].into(), ..ContainerSpec::default() };
        container.healthcheck.test = ["CMD-SHELL".into(), test.into()].into();
        health_check_calls(&container, "web")
    };
    assert!(calls("nc web 80") && calls("curl -f http://web:80/up") && calls("curl ${URL}"));
    assert!(!calls("curl web.example.com") && !calls("curl webapp") && !calls("curl localhost:80/web/up"));
}
