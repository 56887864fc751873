//! Chooses the API versions to offer: those that both the host's engine and swarmd know.

use crate::error::ApiError;
use swarm_engine::api::EngineVersion;
use swarm_engine::client::{NEWEST, Version, parse_version};

/// The oldest version that is offered while there is no engine. Engines since 25.0 have the same one.
const OLDEST: Version = (1, 24);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offer {
    pub oldest: Version,
    pub newest: Version,
}

impl Default for Offer {
    fn default() -> Self {
        Self { oldest: OLDEST, newest: NEWEST }
    }
}

impl From<&EngineVersion> for Offer {
    fn from(engine: &EngineVersion) -> Self {
        let default = Self::default();
        let oldest = parse_version(&engine.oldest).unwrap_or(default.oldest);
        let newest = parse_version(&engine.newest).unwrap_or(default.newest);
        Self { oldest, newest: newest.min(NEWEST).max(oldest) }
    }
}

impl Offer {
    /// The version to use for a request. `requested` is the version in its path.
    pub fn choose(&self, requested: Option<Version>) -> Result<Version, ApiError> {
        let (oldest, newest) = (text(self.oldest), text(self.newest));
        match requested {
            None => Ok(self.newest),
            Some(version) if version > self.newest => Err(ApiError::bad_request(format!(
                "client version {} is too new. Maximum supported API version is {newest}",
                text(version)
            ))),
            Some(version) if version < self.oldest => Err(ApiError::bad_request(format!(
                "client version {} is too old. Minimum supported API version is {oldest}, please upgrade your client \
                 to a newer version",
                text(version)
            ))),
            Some(version) => Ok(version),
        }
    }
}

pub fn text((major, minor): Version) -> String {
    format!("{major}.{minor}")
}

/// Separates the version from the rest of a path: `/v1.41/info`.
pub fn split(path: &str) -> (Option<Version>, &str) {
    if let Some(after_v) = path.strip_prefix("/v")
        && let Some(slash) = after_v.find('/')
        && let Some((digits, rest)) = after_v.split_at_checked(slash)
        && let Some(version) = parse_version(digits)
    {
        return (Some(version), rest);
    }
    (None, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn engine(oldest: &str, newest: &str) -> Offer {
        (&EngineVersion { newest: newest.into(), oldest: oldest.into() }).into()
    }

    #[test]
    fn engines_range_is_offered_up_to_the_newest_known_version() {
        assert_eq!(engine("1.12", "1.41"), Offer { oldest: (1, 12), newest: (1, 41) });
        assert_eq!(engine("1.44", "1.99"), Offer { oldest: (1, 44), newest: NEWEST });
        assert_eq!(engine("1.90", "1.99"), Offer { oldest: (1, 90), newest: (1, 90) });
    }

    #[test]
    fn unsupported_versions_are_rejected_with_dockers_messages() {
        let offer = engine("1.12", "1.41");
        assert_eq!(offer.choose(None), Ok((1, 41)));
        assert_eq!(offer.choose(Some((1, 24))), Ok((1, 24)));
        let said = |version| offer.choose(Some(version)).unwrap_err().to_string();
        assert_eq!(said((1, 99)), "client version 1.99 is too new. Maximum supported API version is 1.41");
        assert!(
            said((1, 5))
                .starts_with("client version 1.5 is too old. Minimum supported API version is 1.12, ")
        );
    }

    #[test]
    fn path_is_separated_from_its_version() {
        assert_eq!(split("/v1.41/info"), (Some((1, 41)), "/info"));
        assert_eq!(split("/_ping"), (None, "/_ping"));
        assert_eq!(split("/volumes/v1"), (None, "/volumes/v1"));
        assert_eq!(split("/v1.41"), (None, "/v1.41"));
        assert_eq!(split("/v1.x/info"), (None, "/v1.x/info"));
    }
}
