use super::*;
use crate::load::tests::{load_with, notes};
use crate::origins::cut_value;
use crate::plan::{Change, Comparison, Deployed, DeployedSecretOrConfig, DeployedService, spec_changes};
use crate::stack::DEFAULTS_LABEL;
use crate::{EnvFileFormat, Options, Stack, read_docker_env};

const WEB: &str = "services: {web: {image: a, env_file: e}}";
const KEY: &str = "KEY=\"first\nsecond line\nthird==\"\n";

fn read(files: &[(&str, &str)]) -> Stack {
    load_with(files, &Options::default()).0.unwrap()
}

fn cluster_with(mut stack: Stack) -> Deployed {
    record_defaults(&mut stack);
    let service = |spec| DeployedService { spec, ..DeployedService::default() };
    let services = stack.services.into_iter().map(|one| (one.name, service(one.spec))).collect();
    Deployed { services, ..Deployed::default() }
}

/// A cluster in which `web` has these variables.
fn running(env: &[&str]) -> Deployed {
    let mut stack = read(&[("c.yml", WEB), ("e", "")]);
    stack.services[0].spec.task.container.env = env.iter().map(ToString::to_string).collect();
    cluster_with(stack)
}

fn deployed_env(text: &str, lines: &str, deployed: &Deployed) -> Vec<String> {
    let mut stack = read(&[("c.yml", text), ("e", lines)]);
    keep_running_values("shop", &mut stack, deployed).unwrap();
    assert!(!notes(&stack).concat().contains("third"));
    stack.services.remove(0).spec.task.container.env
}

#[test]
fn removed_quotes_are_in_doubt_only_without_running_services() {
    let is_in_doubt = |lines, deployed: &Deployed| {
        removed_quotes_warning("shop", &read(&[("c.yml", WEB), ("e", lines)]), deployed).is_some()
    };
    assert!(is_in_doubt("A='x'", &Deployed::default()));
    assert!(!is_in_doubt("A=x", &Deployed::default()));
    assert!(!is_in_doubt("A='x'", &running(&["A=x"])));
}

#[test]
fn quotes_stay_only_in_a_stack_that_runs_with_them() {
    let cases: [(&str, &[&str], &[&str]); 9] = [
        ("A='a$b' # c\nB=\"$HOST\"", &[], &["A=a$b", "B=db"]),
        ("J=\"{\"k\":1}\"\nA='x'", &[], &["A=x", "J=\"{\"k\":1}\""]),
        ("A='\"y\"'\nB='1'", &["A=\"x\""], &["A=\"y\"", "B=1"]),
        ("A='x'\nB='1'", &["A='x'"], &["A='x'", "B='1'"]),
        ("A='new'", &["A='old'"], &["A='new'"]),
        ("A='x'\nB='1'", &["A='x'", "B=1"], &["A='x'", "B=1"]),
        (KEY, &[], &["KEY=first\nsecond line\nthird=="]),
        (KEY, &["KEY=\"first", "third==\""], &["KEY=\"first", "third==\""]),
        ("export K='a\nthird=='", &[], &["K=a\nthird=="]),
    ];
    for (lines, before, expected) in cases {
        assert_eq!(deployed_env(WEB, lines, &running(before)), expected, "{lines}");
        assert_eq!(deployed_env(WEB, lines, &running(expected)), expected, "second deploy of {lines}");
    }
    let with_quotes = running(&["A='x'"]);
    assert_eq!(deployed_env(&WEB.replace("web", "renamed"), "A='x'", &with_quotes), ["A='x'"]);
    assert_eq!(deployed_env(&format!("x-env-file-format: compose\n{WEB}"), "A='x'", &with_quotes), ["A=x"]);
    assert_eq!(
        deployed_env(&format!("x-env-file-format: docker\n{WEB}"), "A='x'", &running(&["A=x"])),
        ["A='x'"]
    );
}

#[test]
fn line_of_a_key_is_no_variable_and_is_not_printed() {
    let wrapped = format!("KEY={0}\n{0}\nthird1==\n", "aB".repeat(32));
    for (lines, format) in [
        (KEY, Some(EnvFileFormat::Docker)),
        (&wrapped, None),
        ("KEY=-----BEGIN K-----\nthird==\n-----END K-----", None),
        ("KEY=\"-----BEGIN K-----\nab\nthird==", None),
        (&wrapped, Some(EnvFileFormat::Compose)),
    ] {
        let options = Options { env_file_format: format, ..Options::default() };
        let mut stack = load_with(&[("c.yml", WEB), ("e", lines)], &options).0.unwrap();
        let errors = keep_running_values("shop", &mut stack, &Deployed::default()).unwrap_err();
        assert!(errors[0].text.starts_with(&cut_value("KEY")), "{errors:?}");
        assert!(!notes(&stack).concat().contains("third"));
        assert_eq!(stack.services[0].spec.task.container.env.len(), 1);
        assert!(
            read_docker_env(lines.as_bytes(), &|_| None).unwrap_err().text.starts_with(&cut_value("KEY"))
        );
    }
    let before = &running(&["third==\""]).services["shop_web"].spec;
    let changes = spec_changes(before, &running(&[]).services["shop_web"].spec);
    assert_eq!(changes, [Change::Environment(vec!["(a line of a key)".into()])]);
}

/// The service is in an included file, whose `.env` is missing if `dot_env` is `None`.
fn included(keys: &str, dot_env: Option<&str>) -> Stack {
    let part = format!(
        "services: {{web: {{{keys}}}}}\nvolumes: {{v: {{name: '${{X:-v}}'}}}}\nsecrets: {{s: {{content: 'pw=$X'}}}}"
    );
    let mut files = vec![("c.yml", "include: [p.yml]"), ("p.yml", &part), ("base", "X=0")];
    files.extend(dot_env.map(|text| (".env", text)));
    read(&files)
}

fn lost(stack: &Stack, deployed: &Deployed) -> Vec<String> {
    lost_values("shop", stack, deployed, &[]).into_iter().map(|one| one.problem.text).collect()
}

#[test]
fn missing_dot_env_loses_no_running_value() {
    for (keys, setting) in [
        ("image: a, environment: {URL: 'pg://u:${X}@db'}", "\"URL\""),
        ("image: a, environment: ['A=${X:-dev}']", "\"A\""),
        ("image: a, environment: [X]", "\"X\""),
        ("image: a, env_file: [base, {path: .env, required: false}]", "\"X\""),
        ("image: a, command: 'run ${X:+--safe}'", "`command`"),
        ("image: a, labels: ['a=$X']", "label \"a\""),
        ("image: a, deploy: {labels: {a: $X}}", "label \"a\""),
        ("image: a, deploy: {replicas: '${X:-1}'}", "`replicas`"),
        ("image: 'a:${X:-latest}'", "`image`"),
        ("image: a, ports: ['${X:-80}:80']", "`ports`"),
        ("image: a, volumes: ['v:/data']", "`volumes`"),
        ("image: a, extra_hosts: ['db=10.0.0.${X:-1}']", "`extra_hosts`"),
        ("image: a, x-ports: ['a${X}.test:80']", "`x-ports`"),
        ("image: a, pre_start: [{command: a, environment: [X]}]", "`pre_start`"),
    ] {
        let deployed = cluster_with(included(keys, Some("X=77")));
        let stack = included(keys, None);
        let found = lost(&stack, &deployed);
        assert!(
            matches!(&found[..], [text] if text.contains(setting) && !text.contains("77")),
            "{keys}: {found:?}"
        );
        assert!(lost_values("shop", &stack, &deployed, &["X".into(), ".env".into()]).is_empty(), "{keys}");
        assert!(lost(&included(keys, Some("X=")), &deployed).is_empty(), "{keys}");
        let mut unlabeled = cluster_with(stack.clone());
        unlabeled.services.values_mut().for_each(|known| drop(known.spec.labels.remove(DEFAULTS_LABEL)));
        assert!(lost(&stack, &unlabeled).is_empty(), "{keys}");
    }
}

#[test]
fn unset_variable_in_an_env_file_or_secret_is_found() {
    for lines in ["A", "A=\"x${PW}\""] {
        assert_eq!(lost(&read(&[("c.yml", WEB), ("e", lines)]), &running(&["A=x1"])).len(), 1, "{lines}");
    }
    let stack = included("image: a, secrets: [s]", None);
    let mut deployed = cluster_with(stack.clone());
    for (data, count) in [(Comparison::Same, 0), (Comparison::Different, 1)] {
        let file = DeployedSecretOrConfig { data, ..DeployedSecretOrConfig::default() };
        deployed.files.insert((stack.files[0].kind, stack.files[0].name.clone()), file);
        assert_eq!(lost(&stack, &deployed).len(), count);
    }
}

#[test]
fn edited_default_and_new_variable_lose_nothing() {
    let optional = "image: a, env_file: [{path: .env, required: false}], environment: [A=1]";
    assert_eq!(lost(&included(optional, None), &running(&["A=0"])), [""; 0]);
    let old = included("image: 'a:${X:-1}'", None);
    let deployed = cluster_with(old.clone());
    assert_eq!(spec_changes(&old.services[0].spec, &deployed.services["shop_web"].spec), []);
    assert_eq!(lost(&included("image: 'a:${X:-2}', environment: [A=$Y, Z]", None), &deployed), [""; 0]);
}

#[test]
fn other_variable_may_change_beside_one_that_was_always_unset() {
    let keys = "image: '${NO:-a.test}/a:$X', environment: ['A=${NO}/$X'], command: 'run $X ${NO}'";
    assert_eq!(lost(&included(keys, Some("X=2")), &cluster_with(included(keys, Some("X=1")))), [""; 0]);
    let mut unlabeled = cluster_with(included(keys, Some("X=1")));
    unlabeled.services.values_mut().for_each(|known| drop(known.spec.labels.remove(DEFAULTS_LABEL)));
    let found = lost(&included(keys, Some("X=2")), &unlabeled);
    assert!(matches!(&found[..], [text] if text.contains("`command`")), "{found:?}");
}

#[test]
fn missing_variable_of_a_build_counts_if_the_running_image_had_it() {
    for (build, count) in [
        ("{args: {API: 'https://${X}/v1'}}", 1),
        ("{args: ['A=${X:+--safe}']}", 1),
        ("{args: [X]}", 1),
        ("{target: '${X:-dev}'}", 1),
        ("'app${X}'", 1),
        ("{args: [A=$NEVER, http_proxy=$X], cache_from: ['a${X}']}", 0),
    ] {
        let stack = |dot_env, deployed: &Deployed| {
            let mut stack = included(&format!("build: {build}"), dot_env);
            note_build_variables(&mut stack, &deployed.services);
            stack
        };
        let deployed = cluster_with(stack(Some("X=77"), &Deployed::default()));
        assert!(!format!("{:?}", deployed.services["shop_web"].spec.labels).contains("77"));
        let without = stack(None, &deployed);
        let found = lost(&without, &deployed);
        assert_eq!(
            found.iter().filter(|text| text.contains("the image of")).count(),
            count,
            "{build}: {found:?}"
        );
        assert!(lost_values("shop", &without, &deployed, &["X".into()]).is_empty(), "{build}");
        assert!(lost(&stack(Some("X="), &deployed), &deployed).is_empty(), "{build}");
        let intended = cluster_with(without);
        assert!(lost(&stack(None, &intended), &intended).is_empty(), "{build}");
    }
}

#[test]
fn missing_list_of_files_changes_no_service() {
    let mut production = included("image: a, environment: [A=1]", None);
    note_file_choice(&mut production, FileChoice::Variable, &BTreeMap::new());
    let deployed = cluster_with(production);
    for (keys, choice, count) in [
        ("image: a", FileChoice::Default, 1),
        ("image: a", FileChoice::Flag, 0),
        ("image: a, environment: [A=1]", FileChoice::Default, 0),
    ] {
        let mut stack = included(keys, None);
        note_file_choice(&mut stack, choice, &deployed.services);
        assert_eq!(lost(&stack, &deployed).len(), count, "{keys} {choice:?}");
    }
}

#[test]
fn renamed_service_loses_no_running_value() {
    let renamed = read(&[("c.yml", "services: {app: {image: a, environment: {A: $UNSET}}}")]);
    assert_eq!(["A=1", "B=1"].map(|entry| lost(&renamed, &running(&[entry])).len()), [1, 0]);
}
