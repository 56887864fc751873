//! Escapes the target in the first line of an HTTP/1 request.

use super::escape::Escaper;

/// Takes the input from the start of a head. It changes nothing after the first line end, and so never a body.
#[derive(Debug, Default)]
pub struct RequestLineFilter {
    place: Place,
    escaper: Escaper,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Place {
    #[default]
    Method,
    Target,
    Beyond,
}

impl RequestLineFilter {
    /// Returns the replacement for `input`, if it needs one.
    pub fn filter(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        let mut start = 0;
        if self.place == Place::Method {
            let end = input.iter().position(|byte| !matches!(byte, b'A'..=b'Z' | b'-'))?;
            self.place = if input.get(end) == Some(&b' ') { Place::Target } else { Place::Beyond };
            start = end + 1;
        }
        if self.place != Place::Target {
            return None;
        }
        let (before, rest) = input.split_at_checked(start)?;
        let length = rest.iter().take_while(|byte| **byte > b' ').count();
        let (target, after) = rest.split_at_checked(length)?;
        if !after.is_empty() {
            self.place = Place::Beyond;
        }
        Some([before, &self.escaper.escape(target)?, after].concat())
    }
}
