//! Limits the size of a container's log, unless its service or the engine has settings for that.

use super::engine::LogConfig;
use alloc::collections::BTreeMap;
use alloc::string::String;

/// The only driver whose files grow without limit by default.
const UNLIMITED_DRIVER: &str = "json-file";
const MAX_SIZE: &str = "max-size";
const LIMITS: [(&str, &str); 2] = [(MAX_SIZE, "10m"), ("max-file", "3")];

/// What the engine gives a container that has no log settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogDefaults {
    pub driver: String,
    pub options: BTreeMap<String, String>,
}

pub fn limit(log: &mut LogConfig, defaults: &LogDefaults) {
    let driver = if log.driver.is_empty() { &defaults.driver } else { &log.driver };
    let is_inherited = |option: &str| *driver == defaults.driver && defaults.options.contains_key(option);
    if driver != UNLIMITED_DRIVER || log.options.contains_key(MAX_SIZE) || is_inherited(MAX_SIZE) {
        return;
    }
    for (option, value) in LIMITS.into_iter().filter(|(option, _)| !is_inherited(option)) {
        log.options.entry(option.into()).or_insert(value.into());
    }
    log.driver = UNLIMITED_DRIVER.into();
}

#[cfg(test)]
#[test]
fn log_is_limited_unless_the_service_or_the_engine_says_otherwise() {
    let settings = |text: &str| {
        let (driver, option) = text.split_once(' ').unwrap_or((text, ""));
        let options = option.split_once('=').map(|(key, value)| (key.into(), value.into()));
        LogDefaults { driver: driver.into(), options: options.into_iter().collect() }
    };
    for (of_service, of_engine, expected) in [
        ("", "json-file", "max-file=3 max-size=10m"),
        ("json-file max-file=9", "json-file", "max-file=9 max-size=10m"),
        ("json-file", "local max-size=1m", "max-file=3 max-size=10m"),
        ("", "json-file max-file=9", "max-size=10m"),
        (" max-size=1g", "json-file", "max-size=1g"),
        ("", "json-file max-size=1g", ""),
        ("", "journald", ""),
        ("syslog", "json-file", ""),
    ] {
        let LogDefaults { driver, options } = settings(of_service);
        let mut log = LogConfig { driver, options, ..LogConfig::default() };
        limit(&mut log, &settings(of_engine));
        let found = alloc::vec::Vec::from_iter(
            log.options.iter().map(|(key, value)| alloc::format!("{key}={value}")),
        );
        assert_eq!(found.join(" "), expected, "{of_service} on {of_engine}");
    }
}
