//! `doctor`: runs all checks and lists the problems. On a manager, it checks the whole cluster.

mod archive;
mod bundle;

use crate::args::doctor::DoctorArgs;
use crate::args::output::OneOutput;
use crate::client::{Client, Target, allowing_stale, call, call_allowing_stale};
use crate::error::{CliError, exit};
use crate::render::Printer;
use crate::render::finding::{FindingObject, no_problems};
use crate::render::info::is_manager;
use crate::stdio::{print, say};
use crate::verbs::node::resolve;
use crate::verbs::output::Output;
use crate::verbs::route::outside::{self, Verdict};
use bundle::{Bundle, describe};
use std::path::Path;
use swarm_proto::v1::{self, answer, question};

/// Some problems are visible only on the path between two sandboxes, such as a firewall inside a sandbox or the order of rules.
const HINT: &str =
    "If A cannot reach B, `swarmctl trace A B[:PORT]` shows where packets are dropped and why.";

struct Examination {
    findings: Vec<v1::Finding>,
    notes: Vec<String>,
    /// The hosts that were examined, for the message "No problems found on …": "3 nodes", or a host name.
    scope: String,
    unchecked: Vec<String>,
}

pub async fn run(target: &Target, args: DoctorArgs) -> Result<(), CliError> {
    if let Some(path) = &args.bundle {
        return write_bundle(target, path, args.force).await;
    }
    let printer = Printer::<FindingObject>::one(&args.output)?;
    let client = Client::connect(target).await?;
    let mut references = Vec::new();
    for node in &args.nodes {
        references.push(resolve(&client, node).await?);
    }
    match show(examine(&client, references).await?, &printer)? {
        Some(all_clear) => {
            say(&format!("{all_clear} {HINT}"));
            Ok(())
        }
        None => {
            say(HINT);
            Err(CliError::Reported(exit::FAILED))
        }
    }
}

/// For the end of another command, which does not fail because of the findings.
pub async fn summarize(client: &Client) -> Result<(), CliError> {
    let printer = Printer::one(&OneOutput::default())?;
    show(examine(client, Vec::new()).await?, &printer)?.as_deref().into_iter().for_each(say);
    Ok(())
}

/// Prints the notes and findings. Without findings, it returns the sentence that says so.
fn show(examination: Examination, printer: &Printer<FindingObject>) -> Result<Option<String>, CliError> {
    let Examination { findings, notes, scope, unchecked } = examination;
    notes.iter().for_each(|note| say(&format!("note: {note}")));
    if findings.is_empty() {
        return Ok(Some(no_problems(&format!(" on {scope}"), &unchecked)));
    }
    print(&printer.each(&FindingObject::all(findings))?).map(|()| None)
}

async fn write_bundle(target: &Target, path: &Path, force: bool) -> Result<(), CliError> {
    let file = Output::open(path, force)?;
    let client = Client::connect(target).await?;
    let Examination { mut findings, notes, .. } = examine(&client, Vec::new()).await?;
    // Details may contain passwords, and a bug report is meant to be published.
    findings.iter_mut().for_each(|finding| finding.details.clear());
    let mut bundle = Bundle::new(file);
    bundle.add_findings(&FindingObject::all(findings), &notes)?;
    let local_info = match client.manager() {
        Some(_) => None,
        None => Some(call(client.local()?.info(v1::InfoRequest {})).await?),
    };
    // A host that is not a manager can describe only itself.
    let count = match local_info {
        Some(info) if !is_manager(info.state, info.role) => {
            let response = ask_host(&client, describe()).await;
            let has_responded = bundle.add_node(&info.hostname, &info.node, response)?;
            usize::from(has_responded)
        }
        _ => bundle.add_cluster(&client).await?,
    };
    let nodes = if count == 1 { "node" } else { "nodes" };
    match bundle.finish()? {
        Some(path) => print(&format!(
            "Wrote a report of {count} {nodes} to {}. Review it before you publish it.\n",
            path.display()
        )),
        None => {
            say(&format!("Wrote a report of {count} {nodes}. Review it before you publish it."));
            Ok(())
        }
    }
}

/// The nodes of the cluster.
async fn nodes(client: &Client) -> Result<Vec<v1::Node>, CliError> {
    Ok(call_allowing_stale(client.control().list_nodes(allowing_stale(v1::ListNodesRequest {}))).await?.nodes)
}

async fn ask_host(client: &Client, question: v1::Question) -> Result<v1::Answer, CliError> {
    let request = v1::AskHostRequest { question: Some(question) };
    Ok(call(client.local()?.ask_host(request)).await?.answer.unwrap_or_default())
}

async fn examine(client: &Client, references: Vec<String>) -> Result<Examination, CliError> {
    if client.manager().is_none() {
        let info = call(client.local()?.info(v1::InfoRequest {})).await?;
        let is_only_this_host =
            references.iter().all(|reference| *reference == info.node || *reference == info.hostname);
        if !is_manager(info.state, info.role) && is_only_this_host {
            return examine_host(client, info).await;
        }
    }
    let mut examined = call(client.control().examine(v1::ExamineRequest { references })).await?;
    match outside::check(client, examined.outside_check).await {
        Verdict::Passed => {}
        Verdict::Failed(finding) => examined.findings.push(*finding),
        Verdict::Unchecked(subject) => examined.unchecked.push(subject),
    }
    let scope = match examined.examined {
        1 => "1 node".to_owned(),
        count => format!("{count} nodes"),
    };
    Ok(Examination {
        findings: examined.findings,
        notes: examined.notes,
        scope,
        unchecked: examined.unchecked,
    })
}

/// Without a manager on this host, only the host itself can be examined.
async fn examine_host(client: &Client, info: v1::InfoResponse) -> Result<Examination, CliError> {
    let question = v1::Question { kind: Some(question::Kind::Examine(v1::Examine {})), ..Default::default() };
    let response = ask_host(client, question).await?;
    let answer::Kind::Findings(v1::Findings { findings, .. }) = response.into_result()? else {
        return Err(
            CliError::Failed("unexpected response from swarmd".into()).with_help("check the swarmd log")
        );
    };
    let is_locked = info.state() == v1::MembershipState::Locked;
    let managers: Vec<String> = info.managers.into_iter().map(|manager| manager.addr).collect();
    let note = match is_locked {
        true => "only this host is checked, because it is locked and cannot reach a manager; run `swarmctl unlock`".to_owned(),
        false => format!(
            "only this host is checked, because it is not a manager; to check the whole cluster, run this command on a manager: {}",
            managers.join(", ")
        ),
    };
    let unchecked = vec!["the other nodes, services and sites".to_owned()];
    Ok(Examination { findings, notes: vec![note], scope: info.hostname, unchecked })
}
