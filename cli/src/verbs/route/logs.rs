//! `route logs`: prints the recent requests of all edge nodes, and polls for later ones.

use crate::args::output::{Format, OneOutput};
use crate::args::route::RouteLogsArgs;
use crate::client::{Client, OUTAGE_TIMEOUT, Target};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::route_log::RequestObject;
use crate::stdio::{print_unless_closed, say};
use crate::verbs::poller::Poller;
use std::time::{Duration, Instant};
use swarm_model::rfc3339_seconds;
use swarm_proto::v1;

const NS_PER_MS: u64 = 1_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub async fn run(target: &Target, args: RouteLogsArgs) -> Result<(), CliError> {
    if let Some(Format::TableTemplate(_)) = args.format {
        return Err(CliError::Usage("requests cannot be shown as a table".into())
            .with_help("use `--format json` or a template"));
    }
    let printer = Printer::one(&OneOutput { format: args.format })?;
    let filter = v1::RouteLogFilter {
        host: args.site.map(|host| host.to_string()).unwrap_or_default(),
        only_failed: args.failed,
        since_ns: args.since.unwrap_or_default(),
        tail: args.tail,
        followed_ms: None,
    };
    let client = Client::connect_for_display(target).await?;
    let started = Instant::now();
    let mut reader = LogReader { client, printer, request: Default::default(), warnings: Vec::new() };
    if reader.print_next(filter.clone()).await? && args.follow {
        reader.follow(filter, started).await?;
    }
    Ok(())
}

struct LogReader {
    client: Client,
    printer: Printer<RequestObject>,
    request: v1::ReadRouteLogsRequest,
    /// Those of the last poll. A warning is not repeated while its cause lasts.
    warnings: Vec<String>,
}

impl LogReader {
    async fn follow(&mut self, filter: v1::RouteLogFilter, started: Instant) -> Result<(), CliError> {
        let mut poller = Poller::every(POLL_INTERVAL);
        loop {
            poller.pause().await;
            let followed_ms = Some(started.elapsed().as_millis().try_into().unwrap_or(u64::MAX));
            match self.print_next(v1::RouteLogFilter { tail: None, followed_ms, ..filter.clone() }).await {
                Ok(true) => poller.note_progress(),
                Ok(false) => return Ok(()),
                Err(error) if poller.may_retry(&error, OUTAGE_TIMEOUT) => {
                    self.warn(vec!["the manager is unavailable; trying again".into()]);
                    self.client.reconnect().await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns false once the reader of the output has closed the pipe.
    async fn print_next(&mut self, filter: v1::RouteLogFilter) -> Result<bool, CliError> {
        let wanted_since_ns = filter.since_ns;
        let tail = filter.tail;
        let is_first = filter.followed_ms.is_none();
        self.request.filter = Some(filter);
        let client = &self.client;
        let send = move |request| async move { client.control().read_route_logs(request).await };
        let response = client.read(self.request.clone(), send).await?;
        self.request.cursors = response.cursors;
        let has_enough = tail.is_some_and(|tail| response.entries.len() >= tail as usize);
        if is_first && !has_enough && wanted_since_ns < response.complete_since_ns {
            let since = rfc3339_seconds(response.complete_since_ns / NS_PER_MS);
            say(&format!(
                "note: the record is complete since {since}; proxies keep only the last requests, in memory"
            ));
        }
        for entry in response.entries {
            if !print_unless_closed(&self.printer.object(RequestObject::new(entry))?)? {
                return Ok(false);
            }
        }
        self.warn(response.warnings);
        Ok(true)
    }

    fn warn(&mut self, warnings: Vec<String>) {
        for warning in warnings.iter().filter(|warning| !self.warnings.contains(warning)) {
            say(&format!("warning: {warning}"));
        }
        self.warnings = warnings;
    }
}
