//! `doctor --bundle`: packs findings, states and log lines of all nodes into one archive for a bug report.
//!
//! Only responses that contain no secrets may go into the archive.

use super::archive::Archive;
use crate::client::{Client, call};
use crate::error::{CliError, exit};
use crate::render::finding::FindingObject;
use crate::render::info::InfoObject;
use crate::render::network::NetworkRow;
use crate::render::node::NodeObject;
use crate::render::{View, to_json};
use crate::verbs::network::networks;
use crate::verbs::output::Output;
use std::path::PathBuf;
use swarm_proto::v1::{self, answer, question};
use tokio::task::JoinSet;

/// Time for a node to describe itself. Reading large kernel tables is slow.
const DEADLINE_MS: u64 = 10_000;
/// How many nodes are queried concurrently.
const MAX_IN_FLIGHT: usize = 16;

pub struct Bundle(Archive);

impl Bundle {
    pub fn new(file: Output) -> Self {
        Self(Archive::new(file))
    }

    /// Adds a file with one JSON object per line.
    fn add_views<V: View>(&mut self, name: &str, views: &[V]) -> Result<(), CliError> {
        let lines: Vec<String> = views.iter().map(to_json).collect::<Result<_, _>>()?;
        self.0.add("", name, &(lines.join("\n") + "\n"))
    }

    pub fn add_findings(&mut self, findings: &[FindingObject], notes: &[String]) -> Result<(), CliError> {
        self.add_views("findings.json", findings)?;
        self.0.add("", "notes.txt", &(notes.join("\n") + "\n"))
    }

    /// Adds the manager's view of the cluster and each node's own report. Returns the number of nodes that responded.
    pub async fn add_cluster(&mut self, client: &Client) -> Result<usize, CliError> {
        let cluster = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
        self.add_views("cluster.json", &[InfoObject::of_cluster(cluster)])?;
        let networks: Vec<NetworkRow> = networks(client).await?.into_iter().map(NetworkRow::new).collect();
        self.add_views("networks.json", &networks)?;
        let nodes = super::nodes(client).await?;
        let hostnames_and_ids = nodes.iter().map(|node| (node.hostname.clone(), node.id.clone())).collect();
        let shown: Vec<NodeObject> =
            nodes.into_iter().map(|node| NodeObject::new(node, Vec::new())).collect();
        self.add_views("nodes.json", &shown)?;
        self.add_nodes(client, hostnames_and_ids).await
    }

    /// Requests the report of each node, given as hostname and ID. Returns the number of nodes that responded.
    async fn add_nodes(&mut self, client: &Client, nodes: Vec<(String, String)>) -> Result<usize, CliError> {
        let mut queued = nodes.into_iter();
        let (mut in_flight, mut responded) = (JoinSet::new(), 0);
        loop {
            while in_flight.len() < MAX_IN_FLIGHT
                && let Some((hostname, id)) = queued.next()
            {
                let mut control = client.control();
                in_flight.spawn(async move {
                    let request = v1::AskNodeRequest { reference: id.clone(), question: Some(describe()) };
                    let response = call(control.ask_node(request)).await;
                    (hostname, id, response.map(|body| body.answer.unwrap_or_default()))
                });
            }
            let Some(done) = in_flight.join_next().await else { return Ok(responded) };
            let (hostname, id, response) = done.map_err(|e| CliError::Failed(e.to_string()))?;
            if self.add_node(&hostname, &id, response)? {
                responded += 1;
            }
        }
    }

    /// Adds the files of one node, or the reason why there are none. Returns whether the node responded.
    pub fn add_node(
        &mut self,
        hostname: &str,
        id: &str,
        response: Result<v1::Answer, CliError>,
    ) -> Result<bool, CliError> {
        let directory = format!("{}-{}", plain_name(hostname), plain_name(id));
        let described = response.and_then(|body| Ok(body.into_result()?));
        let error = match described {
            Ok(answer::Kind::Description(description)) => {
                for file in description.files {
                    self.0.add(&directory, &plain_name(&file.name), &file.text)?;
                }
                return Ok(true);
            }
            Ok(_) => "unexpected response from the node".to_owned(),
            // The same request would be denied for every other node.
            Err(error) if error.exit_code() == exit::NOT_PERMITTED => return Err(error),
            Err(error) => error.to_string(),
        };
        self.0.add(&directory, "error.txt", &(error + "\n"))?;
        Ok(false)
    }

    pub fn finish(self) -> Result<Option<PathBuf>, CliError> {
        self.0.finish()
    }
}

/// The request that is sent to each node.
pub fn describe() -> v1::Question {
    let kind = Some(question::Kind::Describe(v1::Describe {}));
    v1::Question { deadline_ms: DEADLINE_MS, kind, ..v1::Question::default() }
}

/// A file name that cannot escape its directory: at most 70 letters, digits, `-`, `_`, and dots in the middle.
fn plain_name(name: &str) -> String {
    let allowed = |c: char| if c.is_ascii_alphanumeric() || ".-_".contains(c) { c } else { '_' };
    let name: String = name.chars().take(70).map(allowed).collect();
    let name = name.trim_matches('.');
    if name.is_empty() { "_".to_owned() } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn files_of_a_node_stay_in_its_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("report.tar");
        let mut bundle = Bundle::new(Output::open(&path, false).unwrap());
        bundle.add_findings(&[], &["all is well".into()]).unwrap();
        let file = |name: &str| v1::TextFile { name: name.into(), text: "x".into() };
        let files = ["node.txt", "../../etc/passwd", "..", &"long".repeat(100)].map(file).into();
        let answer = v1::Answer::new(1, Ok(answer::Kind::Description(v1::Description { files })));
        assert!(bundle.add_node("../h1", "abc", Ok(answer)).unwrap());
        assert!(!bundle.add_node("h2", "def", Err(CliError::Unavailable("h2 is down".into()))).unwrap());
        let refused = CliError::NotPermitted("only admins may".into());
        assert!(bundle.add_node("h3", "ghi", Err(refused)).is_err());
        bundle.finish().unwrap();
        let listed = Command::new("tar").arg("-tf").arg(&path).output().unwrap();
        let expected = [
            "findings.json",
            "notes.txt",
            "_h1-abc/node.txt",
            "_h1-abc/_.._etc_passwd",
            "_h1-abc/_",
            &format!("_h1-abc/{}lo", "long".repeat(17)),
            "h2-def/error.txt",
        ];
        assert_eq!(String::from_utf8(listed.stdout).unwrap(), expected.join("\n") + "\n");
    }
}
