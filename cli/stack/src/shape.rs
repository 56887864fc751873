//! Recognizes a text that was expanded without the variables that are unset now, whatever values the others had. With an unset
//! `REGISTRY`, `${REGISTRY:-example.com}/app:${TAG}` has the shape `example.com/app:…`.

use crate::variables::{Expander, Lookup};

/// These stand for the values of variables. A text that has them itself gets no shape.
const SET: &str = "\u{0}";
const UNSET: &str = "\u{1}";

/// The fixed parts of a text. The value of a variable is between each two.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shape(Vec<String>);

impl Shape {
    /// `None` if the value of an unset variable could pass for a part of its neighbor's.
    pub fn of(text: &str, variables: Lookup<'_>) -> Option<Self> {
        let mark =
            |name: &str| variables(name).map(|value| if value.is_empty() { value } else { SET.into() });
        let without = Expander::default().expand(text, &mark).ok()?;
        let with = Expander::default().expand(text, &|name| mark(name).or(Some(UNSET.into()))).ok()?;
        let are_neighbors = [[SET, UNSET], [UNSET, SET]].iter().any(|pair| with.contains(&pair.concat()));
        let is_clear = with.contains(UNSET)
            && !are_neighbors
            && with.matches(SET).count() == without.matches(SET).count();
        let has_marks = text.contains(SET) || text.contains(UNSET);
        (is_clear && !has_marks).then(|| Self(without.split(SET).map(String::from).collect()))
    }

    /// A value ends where the next fixed part first appears, so it cannot take in that of an unset variable.
    pub fn matches(&self, text: &str) -> bool {
        let Some((first, others)) = self.0.split_first() else { return false };
        let Some(rest) = text.strip_prefix(first.as_str()) else { return false };
        let ends_with_value = others.last().is_some_and(String::is_empty);
        let rest = others.iter().try_fold(rest, |rest, part| Some(rest.split_once(part.as_str())?.1));
        rest.is_some_and(|rest| rest.is_empty() || ends_with_value)
    }
}

#[cfg(test)]
#[test]
fn text_matches_only_if_it_lacked_the_same_variables() {
    for (text, running, expected) in [
        ("${NO:-a.test}/app:${SET}", "a.test/app:1", true),
        ("${NO:-a.test}/app:${SET}", "b.test/app:1", false),
        ("pg://${SET}:${NO}@db", "pg://u:@db", true),
        ("pg://${SET}:${NO}@db", "pg://u:secret@db", false),
        ("http://${SET}/${NO}", "http://h/a/", false),
        ("${SET}${NO}", "ab", false),
        ("${NO:-${SET}}", "a", false),
        ("${SET}${NO:+--safe}", "a--safe", false),
    ] {
        let shape = Shape::of(text, &|name| (name == "SET").then(|| "x".into()));
        assert_eq!(shape.is_some_and(|shape| shape.matches(running)), expected, "{text} {running}");
    }
}
