//! Generates `docs/reference/compose-support.md` from the table.

extern crate std;

use super::tests::{OPTIONS, SECTIONS};
use super::{Row, Section, Support};

const HEAD: &str = "# Compose support

<!-- Generated from cli/stack/src/keys by `UPDATE_GOLDEN=1 make test-one PACKAGE=swarm-stack`. Change the table there, not this page. -->

What [`swarmctl stack deploy`](stack-files.md) does with each key of the [Compose specification](https://compose-spec.io):

- **supported**: the key is applied. Where it cannot be, such as `replicas` on a global service, a note says so.
- **ignored**: the key and everything under it have no effect. A note gives its position and the consequence.
- **rejected**: the key is an error, like an unknown key. Other keys that begin with `x-` are skipped.
";

fn code(words: &[&str]) -> String {
    words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

fn line(place: &str, Row { keys, support, text }: &Row) -> String {
    let support = match support {
        Support::Supported | Support::Implied => "supported".into(),
        Support::Ignored { unless: [] } => "ignored".into(),
        Support::Ignored { unless } => format!("ignored, except {}", code(unless)),
        Support::Rejected => "rejected".into(),
    };
    format!("| {place} | {} | {support} | {text} |\n", code(keys)).replace("  ", " ")
}

/// `prefix` is left out of the paths.
fn table<'s>(title: &str, prefix: &str, sections: impl Iterator<Item = &'s &'static Section>) -> String {
    let mut text =
        format!("\n## {title}\n\n| under | keys | support | remarks |\n| --- | --- | --- | --- |\n");
    for section in sections {
        let short = section.paths.iter().map(|path| path.trim_start_matches(prefix).trim_start_matches('.'));
        let place = code(&short.filter(|path| !path.is_empty()).collect::<Vec<_>>());
        text.extend(section.rows.iter().map(|row| line(&place, row)));
    }
    text
}

fn page() -> String {
    const PREFIXES: [&str; 3] = ["services.*.deploy", "services.*", ""];
    let under = |prefix: &'static str| {
        SECTIONS.iter().filter(move |section| {
            PREFIXES.into_iter().find(|one| section.paths[0].starts_with(one)) == Some(prefix)
        })
    };
    let [deploy, service, file] = PREFIXES;
    [
        HEAD.into(),
        table("File", file, under(file)),
        table("Service", service, under(service)),
        table("Deploy", service, under(deploy)),
        table("Options in the short syntax", service, OPTIONS.iter()),
    ]
    .concat()
}

#[test]
fn manual_matches_the_table() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/compose-support.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, page()).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == page();
    assert!(
        is_current,
        "docs/reference/compose-support.md is out of date; run `UPDATE_GOLDEN=1 make test-one PACKAGE=swarm-stack`"
    );
}
