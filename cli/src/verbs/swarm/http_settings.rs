//! Reads the flags of `update` that concern HTTP routes. An empty value restores the default.

use super::ca::certificate;
use crate::args::swarm::UpdateArgs;
use crate::error::CliError;
use ipnet::IpNet;
use std::path::Path;
use swarm_model::{Constraint, HttpSettingsChange, typed};

pub fn change(args: &UpdateArgs) -> Result<HttpSettingsChange, CliError> {
    Ok(HttpSettingsChange {
        acme_directory: args.acme_directory.clone(),
        acme_root: args.acme_root.as_deref().map(root).transpose()?,
        acme_email: args.acme_email.clone(),
        http_port: args.http_port,
        https_port: args.https_port,
        trusted_proxies: list(&args.trusted_proxies, subnet)?,
        edge_constraints: list(&args.edge_constraints, constraint)?,
    })
}

fn root(path: &str) -> Result<String, CliError> {
    if path.is_empty() { Ok(String::new()) } else { certificate(Path::new(path)) }
}

/// `None` if the flag is not given.
fn list<T>(given: &[String], parse: fn(&str) -> Result<T, CliError>) -> Result<Option<Vec<T>>, CliError> {
    if given.is_empty() {
        return Ok(None);
    }
    let values = given.iter().map(|value| value.trim()).filter(|value| !value.is_empty());
    values.map(parse).collect::<Result<Vec<T>, CliError>>().map(Some)
}

fn subnet(given: &str) -> Result<IpNet, CliError> {
    typed::address_or_subnet(given).map(|subnet| subnet.trunc()).ok_or_else(|| {
        CliError::Usage(format!(
            "invalid value \"{given}\" for `--trusted-proxy`: expected an address or a subnet, such as 192.0.2.0/24"
        ))
    })
}

fn constraint(given: &str) -> Result<Constraint, CliError> {
    given.parse::<Constraint>().map_err(|error| CliError::Usage(error.to_string()))
}
