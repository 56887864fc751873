//! Prints options, results, slices and sets, with the interface that openraft needs from the crate `display-more`.
//!
//! openraft uses four traits of that crate. The crate itself (0.2.6) also prints times of day, and compiles a database
//! of time zones for that.
#![forbid(unsafe_code)]

use std::collections::BTreeSet;
use std::fmt::{Display, Formatter, Result as Printed};

/// How many elements of a list are printed by default.
const SHOWN: usize = 5;

/// Prints the value, or `None`.
pub struct DisplayOption<'a, T>(&'a Option<T>);

pub trait DisplayOptionExt<T> {
    fn display(&self) -> DisplayOption<'_, T>;
}

impl<T: Display> DisplayOptionExt<T> for Option<T> {
    fn display(&self) -> DisplayOption<'_, T> {
        DisplayOption(self)
    }
}

impl<T: Display> Display for DisplayOption<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Printed {
        match self.0 {
            Some(value) => value.fmt(f),
            None => f.write_str("None"),
        }
    }
}

/// Prints `Ok(value)` or `Err(error)`.
pub struct DisplayResult<'a, T, E>(&'a Result<T, E>);

pub trait DisplayResultExt<T, E> {
    fn display(&self) -> DisplayResult<'_, T, E>;
}

impl<T: Display, E: Display> DisplayResultExt<T, E> for Result<T, E> {
    fn display(&self) -> DisplayResult<'_, T, E> {
        DisplayResult(self)
    }
}

impl<T: Display, E: Display> Display for DisplayResult<'_, T, E> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Printed {
        match self.0 {
            Ok(value) => write!(f, "Ok({value})"),
            Err(error) => write!(f, "Err({error})"),
        }
    }
}

/// Prints the first elements and the last one: `[1,2,3,4,..,9]`.
pub struct DisplayList<I> {
    elements: I,
    max_shown: usize,
}

impl<I> Display for DisplayList<I>
where
    I: Iterator + ExactSizeIterator + Clone,
    I::Item: Display,
{
    fn fmt(&self, f: &mut Formatter<'_>) -> Printed {
        let is_truncated = self.elements.len() > self.max_shown;
        let leading = if is_truncated { self.max_shown.saturating_sub(1) } else { self.elements.len() };
        f.write_str("[")?;
        for (index, element) in self.elements.clone().take(leading).enumerate() {
            write!(f, "{}{element}", if index == 0 { "" } else { "," })?;
        }
        if is_truncated {
            f.write_str(if leading == 0 { ".." } else { ",.." })?;
            if self.max_shown > 0
                && let Some(last) = self.elements.clone().last()
            {
                write!(f, ",{last}")?;
            }
        }
        f.write_str("]")
    }
}

pub trait DisplaySliceExt<T> {
    fn display(&self) -> DisplayList<std::slice::Iter<'_, T>> {
        self.display_n(SHOWN)
    }

    fn display_n(&self, max_shown: usize) -> DisplayList<std::slice::Iter<'_, T>>;
}

impl<T: Display> DisplaySliceExt<T> for [T] {
    fn display_n(&self, max_shown: usize) -> DisplayList<std::slice::Iter<'_, T>> {
        DisplayList { elements: self.iter(), max_shown }
    }
}

pub trait DisplayBTreeSetExt<T> {
    fn display(&self) -> DisplayList<std::collections::btree_set::Iter<'_, T>> {
        self.display_n(SHOWN)
    }

    fn display_n(&self, max_shown: usize) -> DisplayList<std::collections::btree_set::Iter<'_, T>>;
}

impl<T: Display> DisplayBTreeSetExt<T> for BTreeSet<T> {
    fn display_n(&self, max_shown: usize) -> DisplayList<std::collections::btree_set::Iter<'_, T>> {
        DisplayList { elements: self.iter(), max_shown }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_show_their_first_elements_and_the_last() {
        let all: Vec<u8> = (1..=7).collect();
        assert_eq!(all.display().to_string(), "[1,2,3,4,..,7]");
        assert_eq!(all.display_n(1).to_string(), "[..,7]");
        assert_eq!(all.display_n(0).to_string(), "[..]");
        assert_eq!(all.display_n(7).to_string(), "[1,2,3,4,5,6,7]");
        assert_eq!(BTreeSet::from([2, 1]).display().to_string(), "[1,2]");
        assert_eq!(BTreeSet::<u8>::new().display().to_string(), "[]");
    }

    #[test]
    fn options_and_results_show_their_values() {
        assert_eq!(Some(3).display().to_string(), "3");
        assert_eq!(None::<u8>.display().to_string(), "None");
        assert_eq!(Err::<u8, _>("full").display().to_string(), "Err(full)");
    }
}
