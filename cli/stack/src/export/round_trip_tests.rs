//! A property test: a spec with any text in its fields is exported, and reads back unchanged.

use super::*;
use crate::tests::{FULL, load, one};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use swarm_spec::{Mount, MountType, SecretReference};

/// Texts that mean something to YAML, to the replacement of variables, or to the writer.
const PIECES: [&str; 36] = [
    "mode",
    "<<",
    "x-a",
    "image",
    "0440",
    "1e3",
    "null",
    "~",
    "yes",
    "$",
    "$$",
    "${TAG}",
    "$B",
    "\n",
    "\r\n",
    "\t",
    " ",
    "\n    privileged: true",
    ": ",
    " #",
    "- ",
    "? ",
    "\"",
    "'",
    "\\",
    "{",
    "[",
    "&a",
    "*a",
    "!reset",
    "---",
    "\0",
    "\u{7f}",
    "\u{85}",
    "\u{2028}",
    "\u{feff}",
];

fn text() -> impl Strategy<Value = String> {
    let piece = prop_oneof![
        40 => prop::sample::select(&PIECES[..]).prop_map(String::from),
        10 => any::<char>().prop_map(String::from),
        1 => Just("k".repeat(1100)),
    ];
    prop::collection::vec(piece, 1..4).prop_map(|pieces| pieces.concat())
}

/// The service of `FULL`, with the texts in every field that takes free text.
fn spec_with(mut spec: ServiceSpec, [a, b, c]: &[String; 3]) -> ServiceSpec {
    let pairs =
        BTreeMap::from([(a.clone(), b.clone()), ("mode".into(), c.clone()), (c.clone(), String::new())]);
    let list = || Vec::from([a.clone(), String::new(), b.clone()]);
    spec.labels.extend(pairs.clone());
    let task = &mut spec.task;
    (task.log_driver.name, task.log_driver.options) = (a.clone(), pairs.clone());
    task.placement.constraints = list();
    task.placement.preferences[0].spread.descriptor.clone_from(c);
    task.networks[0].aliases.insert(0, b.clone());
    let container = &mut task.container;
    container.labels.extend(pairs.clone());
    container.sysctls.clone_from(&pairs);
    container.env = [format!("{}={b}", a.replace('=', "_"))].into();
    (container.command, container.args, container.groups) = (list(), list(), list());
    (container.dns.nameservers, container.dns.search, container.dns.options) = (list(), list(), list());
    (container.hostname, container.dir) = (a.clone(), b.clone());
    (container.user, container.stop_signal) = (c.clone(), a.clone());
    container.healthcheck.test[1].clone_from(c);
    container.ulimits.truncate(1);
    container.ulimits[0].name.clone_from(a);
    let mut secret = SecretReference { name: format!("shop_{a}"), ..container.secrets[1].clone() };
    (secret.file.name, secret.file.uid) = (b.clone(), c.clone());
    container.secrets = [secret].into();
    let mut volume =
        Mount { source: format!("shop_{b}"), target: format!("/{c}"), ..container.mounts[0].clone() };
    volume.volume.labels.extend(pairs.clone());
    (volume.volume.driver.name, volume.volume.driver.options) = (c.clone(), pairs);
    volume.volume.subpath.clone_from(a);
    let bind = Mount {
        kind: Some(MountType::Bind),
        source: format!("/{a}"),
        target: format!("/{b}"),
        ..Mount::default()
    };
    container.mounts = [volume, bind].into();
    spec
}

#[test]
fn any_text_in_an_exported_spec_reads_back_unchanged() {
    let full = one(FULL).services.remove(0).spec;
    let config = Config { cases: 200, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &[40; 32]));
    let result = runner.run(&[text(), text(), text()], |texts| {
        let spec = spec_with(full.clone(), &texts);
        let exported = export(&Running { services: [spec.clone()].into(), ..Running::default() }).remove(0);
        let again = load(&[("shop.yml", &exported.text)]).map_err(TestCaseError::fail)?;
        prop_assert_eq!(again.services.len(), 1);
        prop_assert_eq!(&again.services[0].spec, &spec, "{}", exported.text);
        prop_assert!(!exported.notes.iter().any(|note| note.starts_with("service ")), "{:?}", exported.notes);
        prop_assert!(!exported.text.contains(|one| one != '\n' && swarm_model::is_control_character(one)));
        Ok(())
    });
    result.unwrap();
}
