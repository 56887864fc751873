//! Draws the screen.

use super::app::{App, Mode};
use super::list::{Condition, Item, List};
use crate::live::Link;
use crate::render::event::EventObject;
use crate::render::overview::{Column, ColumnKind};
use crate::render::plain;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span, Text};
use ratatui::widgets::{Cell, Paragraph, Row, Table, Wrap};

/// Columns of names do not get wider than this.
const WIDEST_NAME: u16 = 40;
/// Characters of an opened node's or network's name.
const TITLE_WIDTH: usize = 30;
/// The screen's height divided by this is the height of the events below the list.
const EVENTS_SHARE: u16 = 6;
const KEYS: &str = "q quit  ? help  / filter  s sort  Enter open  Esc back  Tab next list";
const HELP: &str = "\
Tab, Left, Right   next or previous list
Up, Down, Page Up, Page Down, Home, End
                   select an entry
Enter              show the endpoints of a node, service or network, or an entry's details
Esc                go back
/                  filter by name, address, label or state; all words must match
s                  sort by traffic, packets, drops, name, CPU or memory; problems come first, except by name
q, Ctrl-C          quit

CPU, MEMORY        usage of the tasks; 100% is one core, + lacks a task
LIMIT              highest memory usage of a task, in percent of its limit
IN/S, OUT/S        bytes per second that endpoints receive and send
PACKETS, DROPS     packets per second, in both directions
-                  not known yet, or the node is not responding or too old";

/// Color only repeats what the text says, so nothing is lost without it.
#[derive(Debug, Clone, Copy)]
pub struct Theme {
    pub has_colour: bool,
}

impl Theme {
    fn severity(self, condition: Condition) -> Style {
        match condition {
            Condition::Broken if self.has_colour => Style::new().fg(Color::Red),
            Condition::AtRisk if self.has_colour => Style::new().fg(Color::Yellow),
            Condition::Broken | Condition::AtRisk => Style::new().add_modifier(Modifier::BOLD),
            Condition::Well => Style::new(),
        }
    }
}

pub fn draw(frame: &mut Frame<'_>, app: &mut App, theme: Theme) {
    let area = frame.area();
    let events_height = if app.tab() == List::Events { 0 } else { area.height / EVENTS_SHARE };
    // Each line around the list needs a minimum terminal height. A short terminal drops them one by one, and keeps three entries.
    let line_if_height = |min_height: u16| Constraint::Length(u16::from(area.height >= min_height));
    let summary_height = line_if_height(7);
    let problem_height = line_if_height(6);
    let tabs_height = line_if_height(5);
    // This line also shows the filter that is being typed, so it is dropped last then.
    let keys_height = line_if_height(if app.mode == Mode::Filter { 3 } else { 8 });
    let rows = [
        summary_height,
        problem_height,
        tabs_height,
        Constraint::Min(1),
        Constraint::Length(events_height),
        keys_height,
    ];
    let [summary, problem, tabs, body, events, keys] = Layout::vertical(rows).areas(area);
    // The first line of the body holds the titles of the columns.
    app.settle(usize::from(body.height.saturating_sub(1)));

    let bold = Style::new().add_modifier(Modifier::BOLD);
    frame.render_widget(Span::styled(app.overview.summary(), bold), summary);
    let (text, condition) = problem_line(app);
    frame.render_widget(
        Span::styled(shortened(&text, usize::from(problem.width)), theme.severity(condition)),
        problem,
    );
    frame.render_widget(tabs_line(app), tabs);
    match app.mode {
        Mode::List | Mode::Filter => draw_list(frame, app, theme, body),
        Mode::Help => frame.render_widget(Paragraph::new(HELP).wrap(Wrap { trim: false }), body),
        Mode::Details => {
            let details = app.chosen().and_then(Item::details);
            let text = details.unwrap_or_else(|| "This entry no longer exists.".to_owned());
            frame.render_widget(Paragraph::new(text).wrap(Wrap { trim: false }), body);
        }
    }
    draw_events(frame, &app.overview.events, events);
    let keys_text = match app.mode {
        Mode::Filter => {
            format!("Filter: {}_   (Enter to apply, Esc to clear)", plain::line(&app.page().query.filter))
        }
        _ => KEYS.to_owned(),
    };
    frame.render_widget(Span::raw(keys_text), keys);
}

/// Says why the screen is not up to date, or names the worst problem.
fn problem_line(app: &App) -> (String, Condition) {
    match &app.link {
        Link::Live => {}
        Link::Slow => return ("Waiting for the managers to respond.".into(), Condition::AtRisk),
        Link::Stale => {
            let text = "Out of date: the cluster has no quorum, or this manager is lagging behind.";
            return (text.into(), Condition::AtRisk);
        }
        Link::Lost(reason) => {
            return (plain::line(&format!("Disconnected, retrying: {reason}")), Condition::Broken);
        }
    }
    if let Some(outage) = app.overview.outage() {
        return (outage, Condition::Broken);
    }
    let problems = &app.overview.problems;
    let Some(worst) = problems.first() else {
        return (plain::line(&app.overview.all_clear), Condition::Well);
    };
    let text = match problems.len() {
        1 => format!("Problem: {}", worst.what),
        count => format!("{count} problems: {}", worst.what),
    };
    (plain::line(&text), Item::Problem(worst).condition())
}

/// `Nodes [Networks > my_net] Endpoints …`, and how the list is sorted and filtered.
fn tabs_line(app: &App) -> Line<'static> {
    let query = &app.page().query;
    let opened = match app.opened() {
        Some(name) => format!(" > {}", shortened(&plain::line(name), TITLE_WIDTH)),
        None => String::new(),
    };
    let mut spans: Vec<Span<'_>> = Vec::new();
    for list in List::ALL {
        let name = list.name();
        if list == app.tab() {
            spans.push(Span::styled(format!("[{name}{opened}]"), Style::new().add_modifier(Modifier::BOLD)));
        } else {
            spans.push(Span::raw(format!(" {name} ")));
        }
    }
    if query.list.has_traffic() {
        spans.push(Span::raw(format!("  by {}", query.order.name())));
    }
    if !query.filter.is_empty() {
        spans.push(Span::raw(format!("  with {}", plain::line(&query.filter))));
    }
    Line::from(spans)
}

fn draw_list(frame: &mut Frame<'_>, app: &App, theme: Theme, area: Rect) {
    let (page, items) = (app.page(), app.items());
    let columns = fitting(page.query.list.columns(), area.width);
    let widths = widths(columns, area.width);
    let cells = |texts: Vec<String>| {
        let mut cells = Vec::new();
        for ((column, width), text) in columns.iter().zip(&widths).zip(texts) {
            cells.push(cell(&text, column.kind, *width));
        }
        cells
    };
    let on_screen = items.iter().enumerate().skip(page.first).take(usize::from(area.height));
    let rows = on_screen.map(|(at, item)| {
        let style = theme.severity(item.condition());
        let style = if at == page.at { style.add_modifier(Modifier::REVERSED) } else { style };
        Row::new(cells(item.cells())).style(style)
    });
    let titles = Row::new(cells(columns.iter().map(|column| column.title.to_owned()).collect()));
    let table = Table::new(rows, widths.iter().copied().map(Constraint::Length));
    frame.render_widget(table.header(titles.style(Style::new().add_modifier(Modifier::UNDERLINED))), area);
}

fn cell(text: &str, kind: ColumnKind, width: u16) -> Cell<'static> {
    let text = Text::raw(shortened(&plain::line(text), usize::from(width)));
    Cell::from(if kind == ColumnKind::Number { text.right_aligned() } else { text })
}

/// The first columns that fit into the width, and at least one. A `Text` column always counts as fitting, because its text is cut off.
fn fitting(columns: &[Column], total: u16) -> &[Column] {
    let mut used = 0;
    let mut count: usize = 0;
    for column in columns {
        // Each column is counted with a space after it. The last one needs none, hence `total + 1`.
        used += column.width + 1;
        if used > total + 1 && column.kind != ColumnKind::Text {
            break;
        }
        count += 1;
    }
    columns.get(..count.max(1)).unwrap_or(columns)
}

/// Divides the width among the columns, with a space between two.
fn widths(columns: &[Column], total: u16) -> Vec<u16> {
    let fixed: u16 = columns.iter().map(|column| column.width + 1).sum();
    let free = (total + 1).saturating_sub(fixed);
    let name_columns = columns.iter().filter(|column| column.kind == ColumnKind::Name).count();
    let share = free / u16::try_from(name_columns).unwrap_or(u16::MAX).max(1);
    let width = |column: &Column| match column.kind {
        ColumnKind::Name => (column.width + share).min(WIDEST_NAME),
        ColumnKind::Text => column.width + free,
        ColumnKind::Word | ColumnKind::Number => column.width,
    };
    columns.iter().map(width).collect()
}

fn draw_events(frame: &mut Frame<'_>, events: &[EventObject], area: Rect) {
    let title = format!("{:<width$}", "EVENTS", width = usize::from(area.width));
    let title = Line::styled(title, Style::new().add_modifier(Modifier::UNDERLINED));
    let line = |event: &EventObject| Line::raw(shortened(&event.sentence(), usize::from(area.width)));
    let lines = events.iter().take(usize::from(area.height)).map(line);
    frame.render_widget(Text::from_iter([title].into_iter().chain(lines)), area);
}

/// Truncates a single line to fit.
fn shortened(text: &str, width: usize) -> String {
    let is_too_wide = |text: &str, width: usize| Span::raw(text).width() > width;
    if !is_too_wide(text, width) {
        return text.to_owned();
    }
    let mut start: String = text.chars().take(width).collect();
    // A character may be two columns wide, and the ellipsis needs one column.
    while !start.is_empty() && is_too_wide(&start, width.saturating_sub(1)) {
        start.pop();
    }
    start + "…"
}
