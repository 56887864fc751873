//! `policy ls` and `policy test`.

use crate::args::policy::{PolicyCommand, PolicyLsArgs, PolicyTestArgs};
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::{CliError, list_help};
use crate::render::{Printer, policy::PolicyRow};
use crate::stdio::{print, print_warnings};
use crate::verbs::filter;
use swarm_proto::v1::{self, PolicyVerdict};

pub async fn dispatch(target: &Target, command: PolicyCommand) -> Result<(), CliError> {
    match command {
        PolicyCommand::Ls(args) => list(target, args).await,
        PolicyCommand::Test(args) => test(target, args).await,
    }
}

async fn list(target: &Target, args: PolicyLsArgs) -> Result<(), CliError> {
    let printer = Printer::<PolicyRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let response =
        call_allowing_stale(client.control().list_policies(allowing_stale(v1::ListPoliciesRequest {})))
            .await?;
    print_warnings(&response.warnings);
    let policies =
        response.policies.into_iter().filter(|policy| filter::policy(policy, &args.output.filters));
    let rows: Vec<PolicyRow> = policies.map(PolicyRow::new).collect();
    print(&printer.rows(&rows)?)
}

async fn test(
    target: &Target,
    PolicyTestArgs { from, to: (to, port) }: PolicyTestArgs,
) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = allowing_stale(v1::TestPolicyRequest {
        from: from.to_string(),
        to: to.to_string(),
        port: port.port.into(),
        protocol: v1::Protocol::from(port.protocol).into(),
    });
    let response = call_allowing_stale(client.control().test_policy(request)).await;
    let response = response.map_err(|error| error.with_help_if_not_found(list_help::SERVICES))?;
    print_warnings(&response.warnings);
    let rule = &response.rule;
    let no_rule = format!("no rule of {to} matches (swarm.allow-from: \"{rule}\")");
    let (is_possible, text) = match response.verdict() {
        PolicyVerdict::Allowed => (true, format!("allowed by the rule \"{rule}\" of {to}")),
        PolicyVerdict::NoPolicy => (true, format!("allowed: {to} has no policy")),
        PolicyVerdict::Audited => (true, format!("allowed only in audit mode: {no_rule}")),
        PolicyVerdict::Denied => (false, format!("denied: {no_rule}")),
        PolicyVerdict::NoSharedNetwork => {
            (false, format!("unreachable: {from} and {to} share no cluster network"))
        }
    };
    print(&format!("{text}\n"))?;
    if is_possible { Ok(()) } else { Err(CliError::Reported(1)) }
}
