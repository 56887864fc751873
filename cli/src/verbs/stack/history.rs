//! `stack history`: lists the releases of a stack, shows the changes of one, or removes one.

use super::releases::{History, is_redacted};
use crate::args::stack::HistoryArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::render::release::ReleaseRow;
use crate::render::{Printer, plain};
use crate::stdio::{print, say};
use crate::verbs::filter;
use swarm_proto::v1;
use swarm_stack::release::diff;

pub async fn run(target: &Target, args: HistoryArgs) -> Result<(), CliError> {
    let printer = Printer::<ReleaseRow>::list(&args.output)?;
    let client = match args.remove {
        Some(_) => Client::connect(target).await?,
        None => Client::connect_for_display(target).await?,
    };
    let history = History::read(&client, target, &args.stack).await?;
    if let Some(number) = args.diff {
        return changes(&history, number)
            .await?
            .iter()
            .try_for_each(|line| print(&(plain::line(line) + "\n")));
    }
    if let Some(number) = args.remove {
        history.find(number)?;
        let request =
            v1::RemoveReleaseRequest { stack: args.stack.clone(), number, request_id: request_id()? };
        call(client.control().remove_release(request)).await?;
        return print(&format!("{number}\n"));
    }
    let now_ms = swarm_os::now_ms();
    let rows = history.releases.into_iter().map(|release| ReleaseRow::new(release, now_ms));
    let rows: Vec<ReleaseRow> = rows.filter(|row| filter::release(row, &args.output.filters)).collect();
    print(&printer.rows(&rows)?)?;
    if printer.is_default_table() {
        rows.iter().filter_map(ReleaseRow::note).for_each(|note| say(&note));
    }
    Ok(())
}

async fn changes(history: &History<'_>, number: u32) -> Result<Vec<String>, CliError> {
    let release = history.find(number)?;
    let stored_plan = |reason: &str| {
        say(&format!("note: this is the plan of release {number}, because {reason}"));
        release.changes.clone()
    };
    let Some(earlier) = history.before(number).next().map(|earlier| earlier.number) else {
        return Ok(stored_plan("the history has no earlier one"));
    };
    let (before, after) = (history.fetch(earlier).await?, history.fetch(number).await?);
    // Redacted specs would seem equal where they differ.
    if is_redacted(&before) || is_redacted(&after) {
        return Ok(stored_plan("your role may not read its specs"));
    }
    if before.services.is_empty() || after.services.is_empty() {
        return Ok(stored_plan("the history lacks the specs to compare"));
    }
    let lines = diff(&history.parse(earlier, before)?, &history.parse(number, after)?);
    if lines.is_empty() {
        return Ok(stored_plan(&format!("its specs are those of release {earlier}")));
    }
    say(&format!("changes from release {earlier} to release {number}:"));
    Ok(lines)
}
