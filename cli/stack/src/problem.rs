//! A problem in a stack file, and its position.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct At {
    /// The index of the file among those that were read.
    pub file: usize,
    /// 1-based.
    pub line: usize,
    /// 1-based, in characters.
    pub column: usize,
}

impl At {
    /// For something that is in no file. [`crate::Stack::show`] prints no position for it.
    pub(crate) const NOWHERE: Self = Self { file: usize::MAX, line: 0, column: 0 };
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub at: At,
    pub text: String,
}

impl Problem {
    pub fn new(at: At, text: impl Into<String>) -> Self {
        Self { at, text: text.into() }
    }
}
