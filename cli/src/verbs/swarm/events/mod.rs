//! `events`: shows events of the cluster as they happen, and on request the recent ones before them.

mod period;
mod position;

use crate::args::events::EventsArgs;
use crate::args::output::{Format, OneOutput};
use crate::client::{Client, OUTAGE_TIMEOUT, Target, call};
use crate::error::{CliError, exit};
use crate::render::Printer;
use crate::render::event::EventObject;
use crate::stdio::{print_unless_closed, say};
use crate::verbs::filter;
use crate::verbs::poller::Poller;
use period::Period;
use position::Position;
use std::error::Error;
use std::time::Duration;
use swarm_os::now_ns;
use swarm_proto::v1;
use tonic::{Status, Streaming};

/// A manager sends its history at once. The oldest releases send nothing until an event happens.
const HISTORY_DEADLINE: Duration = Duration::from_secs(15);
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

type EventStream = Streaming<v1::WatchEventsResponse>;

pub async fn run(target: &Target, args: EventsArgs) -> Result<(), CliError> {
    if let Some(Format::TableTemplate(_)) = args.format {
        return Err(CliError::Usage("events cannot be shown as a table".into())
            .with_help("use `--format json` or a template"));
    }
    let period = Period::new(args.since, args.until, now_ns())?;
    let printer = Printer::<EventObject>::one(&OneOutput { format: args.format })?;
    let client = Client::connect(target).await?;
    let filters = with_names(&client, args.filters).await?;
    let mut stream = call(client.control().watch_events(period.request())).await?;
    let mut follower = Follower { client, period, output: EventOutput { printer, filters }, position: None };
    if period.includes_past() {
        let (history, start) = read_history(&mut stream).await?;
        period.warnings(start, &follower.output.filters).iter().for_each(|warning| say(warning));
        follower.skip(&history);
        for event in history.into_iter().filter(|event| !period.is_over_at(event.at_ms)) {
            if !follower.output.print(event)? {
                return Ok(());
            }
        }
    }
    match period.remaining(now_ns()) {
        None => follower.follow(stream).await,
        Some(Duration::ZERO) => Ok(()),
        Some(rest) => tokio::time::timeout(rest, follower.follow(stream)).await.unwrap_or(Ok(())),
    }
}

struct EventOutput {
    printer: Printer<EventObject>,
    filters: Vec<(String, String)>,
}

impl EventOutput {
    /// Prints the event if it matches the filters. Returns false once the reader has closed the pipe.
    fn print(&self, event: v1::ClusterEvent) -> Result<bool, CliError> {
        let event = EventObject::new(event);
        if !filter::event(&event, &self.filters) {
            return Ok(true);
        }
        print_unless_closed(&self.printer.object(event)?)
    }
}

async fn read_history(
    stream: &mut EventStream,
) -> Result<(Vec<v1::ClusterEvent>, v1::EventHistoryStart), CliError> {
    let response = match tokio::time::timeout(HISTORY_DEADLINE, stream.message()).await {
        Ok(message) => message.map_err(ended)?.ok_or_else(closed)?,
        Err(_) => v1::WatchEventsResponse::default(),
    };
    let Some(start) = response.history_start else {
        return Err(CliError::Failed(
            "the manager sent no past events: it is too old for `--since` and `--until`".into(),
        )
        .with_help("upgrade it, or use another manager"));
    };
    Ok((response.history, start))
}

struct Follower {
    client: Client,
    period: Period,
    output: EventOutput,
    /// `None` if the manager keeps no history, so that a new stream would have a gap.
    position: Option<Position>,
}

impl Follower {
    fn skip(&mut self, history: &[v1::ClusterEvent]) {
        let position = self.position.get_or_insert(Position::at(self.period.request().since_ms));
        for event in history {
            position.pass(event);
        }
    }

    async fn follow(&mut self, mut stream: EventStream) -> Result<(), CliError> {
        loop {
            let Err(error) = self.print_stream(stream).await else { return Ok(()) };
            let Some(position) = self.position.as_mut().filter(|_| error.exit_code() == exit::UNAVAILABLE)
            else {
                return Err(error);
            };
            position.resume();
            let request = v1::WatchEventsRequest { with_history: true, since_ms: position.at_ms };
            say(
                "warning: lost the manager; events of endpoints, findings and leaders are missed until it is back",
            );
            stream = self.reconnect(request).await?;
        }
    }

    async fn reconnect(&self, request: v1::WatchEventsRequest) -> Result<EventStream, CliError> {
        let poller = Poller::every(RECONNECT_PAUSE);
        loop {
            poller.pause().await;
            self.client.reconnect().await;
            match call(self.client.control().watch_events(request)).await {
                Err(error) if poller.may_retry(&error, OUTAGE_TIMEOUT) => {}
                result => return result,
            }
        }
    }

    /// Succeeds once the reader has closed the pipe.
    async fn print_stream(&mut self, mut stream: EventStream) -> Result<(), CliError> {
        while let Some(message) = stream.message().await.map_err(ended)? {
            for event in self.events_of(message) {
                let is_new = self.position.as_mut().is_none_or(|position| position.pass(&event));
                if is_new && self.period.includes_new(event.at_ms) && !self.output.print(event)? {
                    return Ok(());
                }
            }
        }
        Err(closed())
    }

    fn events_of(&mut self, message: v1::WatchEventsResponse) -> Vec<v1::ClusterEvent> {
        const DROPPED: &str = "warning: some events were dropped, because they arrived faster than they were read or the manager had to catch up";
        let Some(start) = message.history_start else {
            if message.event.is_none() {
                say(DROPPED);
            }
            return Vec::from_iter(message.event);
        };
        match &self.position {
            None => {
                self.skip(&message.history);
                return Vec::new();
            }
            Some(position) if position.at_ms < start.objects_ms => say(DROPPED),
            Some(_) => {}
        }
        message.history
    }
}

fn closed() -> CliError {
    CliError::Unavailable("the manager closed the event stream".into())
}

/// Adds a filter by name for each `node`, `network` or `service` filter that gives an id or `self`. Events of endpoints and tasks carry
/// only the names of these objects, so an id would not match them.
async fn with_names(
    client: &Client,
    filters: Vec<(String, String)>,
) -> Result<Vec<(String, String)>, CliError> {
    let mut named = Vec::new();
    for (key, value) in &filters {
        let has_id_prefix = |id: &str| !value.is_empty() && id.starts_with(&value.to_ascii_lowercase());
        match key.as_str() {
            "node" => {
                let own_id = match value.as_str() {
                    "self" => Some(call(client.local()?.info(v1::InfoRequest {})).await?.node),
                    _ => None,
                };
                let nodes = client.nodes().await?;
                let matching = nodes
                    .into_iter()
                    .filter(|node| has_id_prefix(&node.id) || own_id.as_ref() == Some(&node.id));
                named.extend(matching.map(|node| (key.clone(), node.hostname)));
            }
            "network" => {
                let networks =
                    call(client.control().list_networks(v1::ListNetworksRequest {})).await?.networks;
                let matching = networks.into_iter().filter(|network| has_id_prefix(&network.id));
                named.extend(matching.filter_map(|network| Some((key.clone(), network.spec?.name))));
            }
            "service" => {
                let matching =
                    client.services("").await?.into_iter().filter(|service| has_id_prefix(&service.id));
                named.extend(matching.map(|service| (key.clone(), service.name)));
            }
            _ => {}
        }
    }
    Ok(filters.into_iter().chain(named).collect())
}

/// A status with a source comes from the transport, not from the manager.
fn ended(status: Status) -> CliError {
    match status.source() {
        Some(_) => CliError::Unavailable("the connection was lost".into())
            .with_help("run the command again, with `--since` to see the events that you missed"),
        None => status.into(),
    }
}
