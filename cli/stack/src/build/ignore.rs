//! Applies the patterns of a `.dockerignore` file. Unlike Git's, they all begin at the root.

use swarm_spec::path::clean;

pub struct DockerIgnore(Vec<Rule>);

struct Rule {
    pattern: Vec<char>,
    is_exception: bool,
}

impl DockerIgnore {
    pub fn parse(text: &str) -> Self {
        let lines = text.trim_start_matches('\u{feff}').lines().filter(|line| !line.starts_with('#'));
        Self(lines.map(str::trim).filter(|line| !line.is_empty()).map(Rule::parse).collect())
    }

    /// `path` is relative to the context.
    pub fn excludes(&self, path: &str) -> bool {
        let path = Vec::from_iter(path.chars());
        self.0.iter().rfind(|rule| matches(&rule.pattern, &path)).is_some_and(|rule| !rule.is_exception)
    }

    /// True if no exception can bring back a file below this directory.
    pub fn excludes_tree(&self, directory: &str) -> bool {
        self.excludes(directory)
            && !self.0.iter().any(|rule| rule.is_exception && rule.may_match_below(directory))
    }
}

impl Rule {
    fn parse(line: &str) -> Self {
        let pattern = clean(&format!("/{}", line.strip_prefix('!').unwrap_or(line).trim()));
        Self { pattern: pattern.chars().skip(1).collect(), is_exception: line.starts_with('!') }
    }

    fn may_match_below(&self, directory: &str) -> bool {
        let literal = self.pattern.iter().take_while(|c| !matches!(c, '*' | '?' | '[' | '\\'));
        literal.zip(directory.chars().chain(['/'])).all(|(wanted, found)| *wanted == found)
    }
}

/// True if the pattern matches the path or one of its parents.
fn matches(pattern: &[char], path: &[char]) -> bool {
    let matches_from = |rest: &[char], start: usize| matches(rest, path.get(start..).unwrap_or_default());
    match (pattern, path) {
        ([], [] | ['/', ..]) | (['*', '*'], _) => true,
        (['*', '*', '/', rest @ ..], _) => {
            matches(rest, path)
                || path.iter().enumerate().any(|(at, c)| *c == '/' && matches_from(rest, at + 1))
        }
        (['*', '*', rest @ ..], _) => (0..=path.len()).any(|start| matches_from(rest, start)),
        (['*', rest @ ..], _) => {
            (0..=path.iter().take_while(|c| **c != '/').count()).any(|start| matches_from(rest, start))
        }
        (['?', rest @ ..], [found, tail @ ..]) => *found != '/' && matches(rest, tail),
        (['[', rest @ ..], [found, tail @ ..]) => {
            after_class(rest, *found).is_some_and(|rest| matches(rest, tail))
        }
        (['\\', wanted, rest @ ..] | [wanted, rest @ ..], [found, tail @ ..]) => {
            wanted == found && matches(rest, tail)
        }
        _ => false,
    }
}

/// The pattern after the closing bracket, if the class before it accepts the character.
fn after_class(pattern: &[char], found: char) -> Option<&[char]> {
    let negated = pattern.strip_prefix(&['^']);
    let mut rest = negated.unwrap_or(pattern);
    let mut is_listed = false;
    loop {
        let (range, tail) = match rest {
            [] => return None,
            [']', tail @ ..] => return (is_listed != negated.is_some()).then_some(tail),
            [first, '-', last, tail @ ..] => (*first..=*last, tail),
            [only, tail @ ..] => (*only..=*only, tail),
        };
        is_listed |= range.contains(&found);
        rest = tail;
    }
}

#[cfg(test)]
#[test]
fn patterns_match_as_in_docker() {
    let excludes = |text| DockerIgnore::parse(text).excludes("keys/ci.id");
    for text in
        ["keys", "/keys/", "./k?ys/*.id", "**/*.id", "**/keys", "*", "keys/**", "[a-k]eys", "!keys\nkeys\r\n"]
    {
        assert!(excludes(text), "{text}");
    }
    for text in ["", "*.id", "ci.id", "key", "#keys", "[^k]eys", "*\n!keys", "keys\n!**/ci.*"] {
        assert!(!excludes(text), "{text}");
    }
    let ignore = DockerIgnore::parse("*\n!keys/ci.id");
    assert!(ignore.excludes_tree("node_modules") && !ignore.excludes_tree("keys"));
}

#[cfg(test)]
proptest::proptest! {
    /// The search for identity files skips such a tree.
    #[test]
    fn excluded_tree_has_no_included_file(
        text in r"(\*\n)?(!?(a|é|/|/a|\.|\*|\*\*|\?|\[|\]|\[\^a-c\]|\\){1,5}\n){0,4}",
        directory in "[aé](/[aé])?",
        file in "[aé](/[aé])?",
    ) {
        let ignore = DockerIgnore::parse(&text);
        let is_excluded = ignore.excludes(&format!("{directory}/{file}"));
        proptest::prop_assert!(is_excluded || !ignore.excludes_tree(&directory));
    }
}
