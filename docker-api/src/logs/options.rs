//! Reads the options of a client's request for a log.

use crate::error::ApiError;
use crate::filter::Query;
use hyper::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogOptions {
    pub stdout: bool,
    pub stderr: bool,
    pub follow: bool,
    pub timestamps: bool,
    /// Begin each line with the IDs of its task.
    pub details: bool,
    since: String,
    /// The number of lines of each task, or `all`.
    tail: String,
}

impl LogOptions {
    pub fn read(query: &Query) -> Result<Self, ApiError> {
        let tail = match query.get("tail") {
            "" => "all",
            tail => tail,
        };
        if tail != "all" && tail.parse::<u32>().is_err() {
            return Err(ApiError::bad_request("tail value must be a positive integer or \"all\""));
        }
        let options = Self {
            stdout: query.is_set("stdout"),
            stderr: query.is_set("stderr"),
            follow: query.is_set("follow"),
            timestamps: query.is_set("timestamps"),
            details: query.is_set("details"),
            since: query.get("since").to_owned(),
            tail: tail.to_owned(),
        };
        if !options.stdout && !options.stderr {
            let message = "Bad parameters: you must choose at least one stream";
            return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, message));
        }
        Ok(options)
    }

    /// The options for a container that starts while the client follows: all its lines are shown.
    pub fn of_later_container(&self) -> Self {
        Self { tail: "all".to_owned(), ..self.clone() }
    }

    /// The query for the engine of a task. It always requests timestamps, because lines are merged by them.
    pub fn engine_query(&self) -> String {
        let flag = |is_set: bool| u8::from(is_set);
        let mut query = format!(
            "stdout={}&stderr={}&follow={}&details={}&timestamps=1&tail={}",
            flag(self.stdout),
            flag(self.stderr),
            flag(self.follow),
            flag(self.details),
            self.tail
        );
        if !self.since.is_empty() {
            query.push_str(&format!("&since={}", utf8_percent_encode(&self.since, NON_ALPHANUMERIC)));
        }
        query
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(query: &str) -> Result<LogOptions, ApiError> {
        LogOptions::read(&Query::parse(Some(query)))
    }

    #[test]
    fn engine_is_asked_for_the_same_lines_with_their_times() {
        for (given, expected) in [
            (
                "details=1&stderr=1&stdout=1&tail=all",
                "stdout=1&stderr=1&follow=0&details=1&timestamps=1&tail=all",
            ),
            (
                "follow=1&stdout=true&tail=5&since=1797900629.5",
                "stdout=1&stderr=0&follow=1&details=0&timestamps=1&tail=5&since=1797900629%2E5",
            ),
        ] {
            assert_eq!(read(given).unwrap().engine_query(), expected);
        }
        let later = read("stdout=1&tail=5").unwrap().of_later_container();
        assert!(later.engine_query().ends_with("tail=all"));
    }

    #[test]
    fn invalid_options_are_rejected() {
        for (query, status) in [("tail=all", 500), ("stdout=1&tail=x", 400), ("stdout=1&tail=-1", 400)] {
            assert_eq!(read(query).unwrap_err().status, status, "{query}");
        }
    }
}
