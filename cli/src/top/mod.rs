//! `top`: the cluster with its traffic, CPU and memory usage, live in a terminal, or printed once.

mod app;
mod draw;
mod list;
mod overview;
mod terminal;
#[cfg(test)]
mod tests;

use crate::args::top::TopArgs;
use crate::client::{STALE_WARNING, Target};
use crate::error::CliError;
use crate::error::exit::INTERRUPTED;
use crate::live::{Follower, INTERVAL, Link, Model, SharedModel, TrafficReader, poll_usage, read_usage};
use crate::render::Printer;
use crate::render::overview::OverviewObject;
use crate::signals::Signals;
use crate::stdio::{print, say};
use app::{App, Next};
use draw::{Theme, draw};
use overview::overview;
use ratatui::crossterm::event::Event;
use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use terminal::{Screen, read_events};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

/// Changes of the cluster within this time are drawn together.
const SHORTEST_PAUSE: Duration = Duration::from_millis(250);

pub async fn run(target: &Target, args: &TopArgs) -> Result<(), CliError> {
    let printer = Printer::<OverviewObject>::one(&args.output)?;
    let is_live = !args.once && args.output.format.is_none() && std::io::stdout().is_terminal();
    if is_live {
        Screen::check()?;
    }
    let model = Arc::new(SharedModel::new(Model::new(target.name())));
    let follower = Follower::start(target, &model).await?;
    if !is_live {
        return print(&printer.object(snapshot(&model).await)?);
    }
    let shows_usage = AtomicBool::new(true);
    tokio::select! {
        never = follower.run(target) => match never {},
        never = poll_usage(&model, || shows_usage.load(Ordering::Relaxed)) => match never {},
        ended = show(&model, &shows_usage) => ended,
    }
}

/// The cluster as `top` prints it once. This takes at least a second, because a rate needs two readings of the traffic.
async fn snapshot(model: &SharedModel) -> OverviewObject {
    let (mut traffic, mut app) = (TrafficReader::default(), App::default());
    refresh(&mut app, model, &mut traffic);
    if let Some(client) = model.client() {
        let nodes = app.nodes_with_traffic();
        tokio::join!(traffic.read_twice(&client, &nodes), read_usage(model));
    }
    refresh(&mut app, model, &mut traffic);
    if app.link == Link::Stale {
        say(STALE_WARNING);
    }
    app.overview
}

fn refresh(app: &mut App, model: &SharedModel, traffic: &mut TrafficReader) {
    model.read(|model| {
        traffic.retain(|node| model.nodes.contains_key(node));
        app.refresh(overview(model, &traffic.rates), model.link.clone());
    });
}

/// Returns when the user quits.
async fn show(model: &SharedModel, shows_usage: &AtomicBool) -> Result<(), CliError> {
    let theme = Theme { has_colour: std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty()) };
    let (mut app, mut traffic, mut changes) = (App::default(), TrafficReader::default(), model.watch());
    let mut signals = Signals::catch()?;
    let (mut screen, mut events) = (Screen::open()?, read_events());
    let mut seconds = interval(INTERVAL);
    seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    refresh(&mut app, model, &mut traffic);
    let (mut is_outdated, mut refreshed) = (false, Instant::now());
    loop {
        screen.draw(|frame| draw(frame, &mut app, theme))?;
        shows_usage.store(app.page().query.list.has_usage(), Ordering::Relaxed);
        let mut needs_redraw = false;
        while !needs_redraw {
            tokio::select! {
                event = events.recv() => {
                    let event = event.ok_or_else(|| CliError::Failed("the terminal was closed".into()))?;
                    if let Event::Key(key) = event && app.press(key) == Next::Quit {
                        return Ok(());
                    }
                    // Draw only after all queued keys are handled.
                    needs_redraw = events.is_empty();
                }
                _ = signals.next() => return Err(CliError::Ended(INTERRUPTED)),
                _ = seconds.tick() => if let Some(client) = model.client() {
                    traffic.poll(&client, app.nodes_with_traffic());
                },
                Some(()) = traffic.next() => is_outdated = true,
                Ok(()) = changes.changed() => is_outdated = true,
                () = sleep_until(refreshed + SHORTEST_PAUSE), if is_outdated => {
                    refresh(&mut app, model, &mut traffic);
                    is_outdated = false;
                    refreshed = Instant::now();
                    needs_redraw = true;
                }
            }
        }
    }
}
