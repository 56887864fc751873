//! Commands about the TLS certificates of HTTP routes.

mod renew;

use crate::args::route::{CertificateCommand, CertificateLsArgs};
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::CliError;
use crate::render::{Printer, route::CertificateRow};
use crate::stdio::print;
use crate::verbs::filter;
use swarm_proto::v1;

pub async fn dispatch(target: &Target, command: CertificateCommand) -> Result<(), CliError> {
    match command {
        CertificateCommand::Ls(args) => ls(target, args).await,
        CertificateCommand::Renew(args) => renew::run(target, args).await,
    }
}

async fn ls(target: &Target, args: CertificateLsArgs) -> Result<(), CliError> {
    let printer = Printer::<CertificateRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let request = allowing_stale(v1::ListCertificatesRequest {});
    let certificates = call_allowing_stale(client.control().list_certificates(request)).await?.certificates;
    let rows = certificates.into_iter().map(CertificateRow::new);
    let rows: Vec<_> = rows.filter(|row| filter::certificate(row, &args.output.filters)).collect();
    print(&printer.rows(&rows)?)
}
