//! Stacks of several files. The expected values are those of `docker compose config`.

use crate::{EnvFileFormat, Inputs, Options, Source, Stack, read_stack_with};
use std::cell::Cell;

/// The first file is the stack file. Also returns how often a file was read.
pub fn load_with(files: &[(&str, &str)], options: &Options) -> (Result<Stack, String>, usize) {
    let find = |path: &str| files.iter().find(|(name, _)| *name == path.trim_start_matches("./"));
    let reads = Cell::new(0);
    let inputs = Inputs {
        stack: "shop",
        files: [Source { name: files[0].0.into(), text: files[0].1.into() }].into(),
        variables: &|name| (name == "HOST").then(|| "db".into()),
        read: &|path| {
            reads.set(reads.get() + 1);
            find(path).map(|(_, text)| text.as_bytes().to_vec()).ok_or_else(|| "no such file".into())
        },
        exists: &|path| find(path).is_some(),
        absolute: &|path| format!("/srv/{}", path.trim_start_matches("./")),
    };
    let stack = read_stack_with(&inputs, options).map_err(|(sources, problems)| {
        problems.iter().map(|problem| Stack::show(&sources, problem)).collect::<Vec<_>>().join("\n")
    });
    (stack, reads.get())
}

fn load(files: &[(&str, &str)]) -> Result<Stack, String> {
    load_with(files, &Options::default()).0
}

pub fn notes(stack: &Stack) -> Vec<String> {
    stack.notes.iter().map(|note| Stack::show(&stack.sources, note)).collect()
}

fn keys(stack: &Stack) -> Vec<&str> {
    stack.services.iter().map(|service| service.key.as_str()).collect()
}

fn env(stack: &Stack) -> &[String] {
    &stack.services[0].spec.task.container.env
}

#[test]
fn services_of_inactive_profiles_are_left_out() {
    let text = "services:\n  web: {image: a, depends_on: {debug: {condition: service_started, required: false}}}\n  \
                debug: {image: a, profiles: [tools, all], networks: [lab]}\nnetworks: {lab: }";
    let with = |profile: &str| {
        load_with(&[("c.yml", text)], &Options { profiles: [profile.into()].into(), ..Options::default() })
            .0
            .unwrap()
    };
    let stack = with("tool");
    assert_eq!((keys(&stack), &stack.inactive_services[..]), (["web"].into(), &["shop_debug".into()][..]));
    assert!(stack.services[0].depends_on.is_empty() && stack.networks.len() == 1);
    assert_eq!(
        notes(&stack),
        [
            "c.yml:2:3: no service has the profile \"tool\"",
            "c.yml:3:3: service \"debug\" is skipped; enable it with `--profile tools`"
        ]
    );
    for profile in ["all", "*"] {
        assert_eq!(keys(&with(profile)), ["debug", "web"]);
    }
}

#[test]
fn reference_to_inactive_service_is_rejected() {
    for key in ["depends_on: [db]", "depends_on: {db: {condition: service_started}}", "links: ['db:store']"] {
        let text = format!("services: {{web: {{image: a, {key}}}, db: {{image: a, profiles: [data]}}}}");
        assert!(
            load(&[("c.yml", &text)])
                .unwrap_err()
                .contains("service \"web\" depends on \"db\", which is skipped"),
            "{key}"
        );
    }
}

#[test]
fn env_file_loses_its_quotes_and_notes_each_other_difference() {
    let text = "services: {web: {image: a, env_file: e, environment: {OWN: 1}}}";
    let lines = "A=\"s3cret\"\nB=s3cret # why\nC=$HOST\nexport D='1'\nE=plain\nE\nOWN='2'\n";
    let stack = load(&[("c.yml", text), ("e", lines)]).unwrap();
    assert_eq!(env(&stack), ["A=s3cret", "B=s3cret # why", "C=$HOST", "D=1", "E=plain", "OWN=1"]);
    let found = notes(&stack);
    assert_eq!(found.len(), 2, "{found:?}");
    assert_eq!(
        found[0],
        "e:2:1: the value of \"B\" is used literally, but Compose would remove the comment after it"
    );
    assert!(
        found[1].starts_with(
            "e:3:1: the value of \"C\" is used literally, but Compose would replace the variables"
        )
    );

    let by_flag = Options { env_file_format: Some(EnvFileFormat::Compose), ..Options::default() };
    let by_key = format!("x-env-file-format: compose\n{text}");
    for (text, options) in [(text, by_flag), (&by_key, Options::default())] {
        let stack = load_with(&[("c.yml", text), ("e", lines)], &options).0.unwrap();
        assert_eq!(env(&stack), ["A=s3cret", "B=s3cret", "C=db", "D=1", "E=plain", "OWN=1"]);
        assert!(stack.notes.is_empty());
    }
}

#[test]
fn invalid_env_file_is_rejected_even_if_optional() {
    let text = "services: {web: {image: a, env_file: [{path: e, required: false}]}}";
    assert!(load(&[("c.yml", text)]).is_ok());
    assert_eq!(
        load(&[("c.yml", text), ("e", "A=1\nmy s3cret\n")]).unwrap_err(),
        "e:2:1: expected NAME=VALUE"
    );
}

#[test]
fn no_break_space_is_named_where_it_spoils_the_file() {
    for keys in [
        "image:~a\n\n    user: b",
        "image: a\n    ports:\n      -~80:80",
        "image~: a",
        "image: a\n    deploy:~\n      replicas: 1",
    ] {
        let error = load(&[("c.yml", &format!("services:\n  web:\n    {keys}\n").replace('~', "\u{a0}"))])
            .unwrap_err();
        assert!(error.contains("YAML reads a no-break space"), "{error}");
    }
    let text = "services: {web: {image: a, command: [echo,\u{a0}x, 10\u{a0}km, '\u{a0}']}}";
    let found = notes(&load(&[("c.yml", text)]).unwrap());
    assert_eq!(
        found,
        ["c.yml:1:43: a no-break space (U+00A0) is part of this value; remove it, or quote the value"]
    );
}

#[test]
fn uncloud_secret_reference_gets_a_note() {
    let stack = load(&[("c.yml", "services: {web: {image: a, environment: ['PW=secret://db']}}")]).unwrap();
    assert!(notes(&stack)[0].contains("only Uncloud resolves"));
}

#[test]
fn labels_take_precedence_over_label_files() {
    let text = "services: {web: {image: a, label_file: l, labels: [b=$COMPOSE_PROJECT_NAME]}}";
    let stack = load(&[("c.yml", text), ("l", "a=\"1\"\nb=2\n")]).unwrap();
    let labels = &stack.services[0].spec.task.container.labels;
    assert_eq!((labels["a"].as_str(), labels["b"].as_str()), ("1", "shop"));
}

#[test]
fn extends_is_resolved_before_later_documents() {
    let text = "services:\n  web: {extends: base, environment: {B: !reset ~}}\n  \
                base: {image: a, environment: [A=1, B=2], depends_on: [db]}\n  db: {image: a}\n---\n\
                services: {base: {environment: [A=later]}}";
    let stack = load(&[("c.yml", text)]).unwrap();
    assert_eq!(keys(&stack), ["db", "web", "base"]);
    assert_eq!(stack.services[1].spec.task.container.env, ["A=1"]);
}

#[test]
fn including_file_overrides_included_service() {
    let part = "services: {web: {image: a, user: old, volumes: [{type: bind, source: data, target: /d}]}}";
    let text = "include: [sub/a.yml, b.yml]\nservices: {web: {user: app}}";
    let stack =
        load(&[("c.yml", text), ("sub/a.yml", part), ("b.yml", "services: {web: {image: b}}")]).unwrap();
    let container = &stack.services[0].spec.task.container;
    assert_eq!(
        [&container.image, &container.user, &container.mounts[0].source],
        ["a", "app", "/srv/sub/data"]
    );
    assert_eq!(
        notes(&stack),
        [
            "./b.yml:1:12: `services.web` is merged with its definition in \"./sub/a.yml\", which takes precedence"
        ]
    );
}

#[test]
fn cycle_error_names_only_the_services_in_the_cycle() {
    let text = "services: {web: {image: a, depends_on: [a]}, a: {image: a, depends_on: [b]}, b: {image: a, depends_on: [a]}}";
    assert!(load(&[("c.yml", text)]).unwrap_err().ends_with("depend on each other: a, b"));
}

#[test]
fn long_chains_need_no_recursion_and_read_each_file_once() {
    let services = |line: &dyn Fn(usize) -> String| {
        format!("services:\n{}", (0..3000).map(|n| format!("  s{n}: {{{}}}\n", line(n))).collect::<String>())
    };
    let base = services(&|n| format!("extends: s{}", n + 1)) + "  s3000: {image: a, env_file: e}";
    let own = services(&|n| format!("extends: {{file: b.yml, service: s{n}}}, depends_on: [s{}]", n + 1))
        + "  s3000: {image: a}";
    let (stack, reads) = load_with(&[("c.yml", &own), ("b.yml", &base), ("e", "A=1")], &Options::default());
    let stack = stack.unwrap();
    assert_eq!((keys(&stack)[0], keys(&stack)[3000], reads), ("s3000", "s0", 2));
    assert_eq!(stack.services[3000].spec.task.container.env, ["A=1"]);
}

#[test]
fn copies_are_limited_however_they_are_made() {
    let many = |keys: &str| (0..200).map(|n| format!("  s{n}: {{{keys}}}\n")).collect::<String>();
    let long = "x".repeat(500_000);
    let extended = format!("services:\n  a: {{image: a, user: {long}}}\n{}", many("extends: a"));
    let with_env = format!("services:\n{}", many("image: a, env_file: e"));
    for text in [extended, with_env] {
        let error = load(&[("c.yml", &text), ("e", &format!("A={long}"))]).unwrap_err();
        assert!(error.ends_with("limit of 67108864 bytes") && error.lines().count() == 1, "{error}");
    }
    // Each file includes the next one, once or twice.
    for (copies, levels, expected) in [(1, 40, "limit of 32 levels"), (2, 20, "limit of 10000 files")] {
        let file = |n: usize| match n < levels {
            true => (n.to_string(), format!("include: [{}]", format!("{}, ", n + 1).repeat(copies))),
            false => (n.to_string(), "services: {a: {image: a}}".into()),
        };
        let files: Vec<_> = (0..=levels).map(file).collect();
        let files: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
        assert!(load(&files).unwrap_err().ends_with(expected), "{expected}");
    }
}
