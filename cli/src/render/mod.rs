//! Prints responses as tables, as JSON or with a template.

pub mod access;
pub mod backup;
pub mod board;
pub mod context;
pub mod event;
pub mod event_sentence;
pub mod finding;
pub mod gates;
pub mod image;
pub mod info;
pub mod inspect;
pub mod job;
pub mod manual;
pub mod network;
pub mod node;
pub mod overview;
pub mod plain;
pub mod policy;
mod pretty;
#[cfg(test)]
mod reference;
pub mod release;
pub mod route;
pub mod route_log;
pub mod sandbox;
pub mod service;
pub mod sort;
mod table;
mod template;
pub mod time;
pub mod trace;
pub mod usage;
pub mod version;
pub mod volume;
pub mod words;

use crate::args::output::{Format, InspectOutput, ListOutput, OneOutput};
use crate::error::CliError;
use plain::Rendered;
use serde::Serialize;
use std::marker::PhantomData;
use swarm_model::escape_json;
use template::Template;

/// An object with a JSON form. Templates use the names of its fields.
pub trait View: Serialize {
    /// An example with every optional part. Templates are checked against it before any request is sent.
    fn example() -> Self;
}

/// An object that is shown as a line of a list.
pub trait Row: View {
    const HEADERS: &'static [&'static str];
    /// With `no_trunc`, no value is shortened.
    fn cells(&self, no_trunc: bool) -> Vec<String>;
    /// The id that `-q` prints.
    fn id(&self, full_ids: bool) -> &str;
}

/// An object that is shown in full.
pub trait Object: View {
    fn id(&self) -> &str;
    /// The object as key-value lines.
    fn pretty(&self) -> String;
}

/// Prints one kind of object in the chosen format. Creating it checks the template.
pub struct Printer<V> {
    style: Style,
    no_trunc: bool,
    kind: PhantomData<V>,
}

enum Style {
    Default,
    Quiet,
    Table,
    Json,
    Template(Template),
    TableTemplate(Template),
}

impl<V: View> Printer<V> {
    pub fn list(output: &ListOutput) -> Result<Self, CliError> {
        Ok(Self { no_trunc: output.no_trunc, ..Self::new(output.format.as_ref(), output.quiet)? })
    }

    pub fn inspect(output: &InspectOutput, pretty: bool) -> Result<Self, CliError> {
        let format = if pretty { Some(&Format::Table) } else { output.format.as_ref() };
        Self::new(format, output.quiet)
    }

    pub fn one(output: &OneOutput) -> Result<Self, CliError> {
        Self::new(output.format.as_ref(), false)
    }

    fn new(format: Option<&Format>, quiet: bool) -> Result<Self, CliError> {
        let parse = |text: &str| {
            let template = Template::parse(text).map_err(|e| CliError::Usage(e.to_string()))?;
            let example = to_value(&V::example())?;
            template.check(&example).map_err(|e| CliError::Usage(e.to_string()))?;
            Ok::<_, CliError>(template)
        };
        let style = match format {
            _ if quiet => Style::Quiet,
            None => Style::Default,
            Some(Format::Table) => Style::Table,
            Some(Format::Json) => Style::Json,
            Some(Format::Template(text)) => Style::Template(parse(text)?),
            Some(Format::TableTemplate(text)) => Style::TableTemplate(parse(text)?),
        };
        Ok(Self { style, no_trunc: false, kind: PhantomData })
    }
}

impl<R: Row> Printer<R> {
    pub fn is_default_table(&self) -> bool {
        matches!(self.style, Style::Default | Style::Table)
    }

    /// The rows, as a table by default. `--no-trunc` applies to the table and to `-q`.
    pub fn rows(&self, rows: &[R]) -> Result<Rendered, CliError> {
        let text = match &self.style {
            Style::Quiet => Ok(ids(rows.iter().map(|row| row.id(self.no_trunc)))),
            Style::Default | Style::Table => {
                Ok(table::grid(R::HEADERS, rows.iter().map(|row| row.cells(self.no_trunc))))
            }
            Style::Json => rows.iter().map(json_line).collect(),
            Style::Template(template) => template_lines(template, rows),
            Style::TableTemplate(template) => template_table(template, rows),
        };
        text.map(Rendered)
    }
}

impl<O: Object> Printer<O> {
    /// The objects, as an indented JSON array by default.
    pub fn objects(&self, objects: &[O]) -> Result<Rendered, CliError> {
        match &self.style {
            Style::Default => indented(objects).map(Rendered),
            _ => self.render(objects),
        }
    }

    /// The objects, each as key-value lines by default.
    pub fn each(&self, objects: &[O]) -> Result<Rendered, CliError> {
        self.render(objects)
    }

    /// The object, as key-value lines by default.
    pub fn object(&self, object: O) -> Result<Rendered, CliError> {
        self.render(&[object])
    }

    fn render(&self, objects: &[O]) -> Result<Rendered, CliError> {
        let text = match &self.style {
            Style::Quiet => Ok(ids(objects.iter().map(O::id))),
            Style::Default | Style::Table => Ok(objects.iter().map(O::pretty).collect::<Vec<_>>().join("\n")),
            Style::Json => objects.iter().map(json_line).collect(),
            Style::Template(template) => template_lines(template, objects),
            Style::TableTemplate(template) => template_table(template, objects),
        };
        text.map(Rendered)
    }
}

fn ids<'a>(ids: impl Iterator<Item = &'a str>) -> String {
    ids.map(|id| plain::line(id) + "\n").collect()
}

fn template_lines<V: View>(template: &Template, views: &[V]) -> Result<String, CliError> {
    views.iter().map(|view| Ok(fill_template(template, view)? + "\n")).collect()
}

fn template_table<V: View>(template: &Template, views: &[V]) -> Result<String, CliError> {
    let headers = template.headers();
    let headers: Vec<&str> = headers.split('\t').collect();
    let lines: Vec<String> =
        views.iter().map(|view| fill_template(template, view)).collect::<Result<_, _>>()?;
    Ok(table::grid(&headers, lines.iter().map(|line| line.split('\t').map(str::to_owned).collect())))
}

fn fill_template<V: View>(template: &Template, view: &V) -> Result<String, CliError> {
    Ok(template.fill(&to_value(view)?, &to_json(view)?))
}

fn json_line<V: View>(view: &V) -> Result<String, CliError> {
    Ok(to_json(view)? + "\n")
}

pub fn to_json<V: View>(view: &V) -> Result<String, CliError> {
    serde_json::to_string(view).map(|json| escape_json(&json)).map_err(not_json)
}

fn to_value<V: View>(view: &V) -> Result<serde_json::Value, CliError> {
    serde_json::to_value(view).map_err(not_json)
}

/// JSON indented by four spaces, as in `docker inspect`.
fn indented<V: View>(views: &[V]) -> Result<String, CliError> {
    let mut bytes = Vec::new();
    let formatter = serde_json::ser::PrettyFormatter::with_indent(b"    ");
    views.serialize(&mut serde_json::Serializer::with_formatter(&mut bytes, formatter)).map_err(not_json)?;
    bytes.push(b'\n');
    Ok(escape_json(&String::from_utf8_lossy(&bytes)))
}

fn not_json(error: serde_json::Error) -> CliError {
    CliError::Failed(format!("cannot write the response as JSON: {error}"))
}
