//! Chooses the API versions to offer and to accept.
//!
//! Clients are offered the versions that both the host's engine and swarmd know. With a newer one they would send fields that the engine
//! ignores, and expect other defaults: before 1.42, `volume prune` also removes named volumes. The requests that swarmd handles itself may
//! have any version up to [`NEWEST`], because a client may be pinned to one, or may have negotiated while the engine was stopped.

use crate::error::ApiError;
use swarm_engine::api::EngineVersion;
use swarm_engine::client::{Version, parse_version};

/// The newest version whose changes to the cluster's endpoints are implemented here.
pub const NEWEST: Version = (1, 56);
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
    /// `requested` is the version in the path of a request.
    pub fn check(&self, requested: Option<Version>) -> Result<(), ApiError> {
        let (oldest, newest) = (text(self.oldest), text(self.newest));
        match requested {
            Some(version) if version > self.newest.max(NEWEST) => Err(ApiError::bad_request(format!(
                "client version {} is too new. Maximum supported API version is {newest}",
                text(version)
            ))),
            Some(version) if version < self.oldest => Err(ApiError::bad_request(format!(
                "client version {} is too old. Minimum supported API version is {oldest}, please upgrade your client \
                 to a newer version",
                text(version)
            ))),
            _ => Ok(()),
        }
    }

    /// The path and query with a version that the engine has.
    pub fn lower(&self, target: &str) -> String {
        match split(target) {
            (Some(version), rest) if version > self.newest => format!("/v{}{rest}", text(self.newest)),
            _ => target.to_owned(),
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
        for accepted in [None, Some((1, 24)), Some((1, 56))] {
            assert_eq!(offer.check(accepted), Ok(()));
        }
        let said = |version| offer.check(Some(version)).unwrap_err().to_string();
        assert_eq!(said((1, 57)), "client version 1.57 is too new. Maximum supported API version is 1.41");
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
