//! Names the person behind a connection to the local socket, whose uid is often root for everybody. Only the client knows that name.

use swarm_model::is_user_name;
use tonic::metadata::MetadataMap;

const PREFIX: &str = "swarmctl (";

/// `None` if the name has characters that a record may not show.
pub fn user_agent(person: &str) -> Option<String> {
    is_user_name(person).then(|| format!("{PREFIX}{person})"))
}

pub fn claimed_person(metadata: &MetadataMap) -> Option<String> {
    let (person, _) = metadata.get("user-agent")?.to_str().ok()?.strip_prefix(PREFIX)?.split_once(')')?;
    is_user_name(person).then(|| person.to_owned())
}
