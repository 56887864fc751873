//! The output flags `--filter`, `--format`, `-q` and `--no-trunc`, which are the same for all lists and `inspect` commands.

use super::values::filter;
use clap::Args;

/// The value of `--format`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Format {
    /// A table, or key-value lines.
    Table,
    Json,
    /// Text with fields such as `{{.Field}}`.
    Template(String),
    /// A template whose output gets a header line and aligned columns.
    TableTemplate(String),
}

pub fn format(given: &str) -> Result<Format, String> {
    match given.trim().to_ascii_lowercase().as_str() {
        "table" | "pretty" => Ok(Format::Table),
        "json" => Ok(Format::Json),
        _ => match given.strip_prefix("table ") {
            Some(template) => Ok(Format::TableTemplate(template.to_owned())),
            None if given.contains("{{") => Ok(Format::Template(given.to_owned())),
            None => Err("expected table, json or a template such as '{{.ID}}'".into()),
        },
    }
}

pub const FORMAT_HELP: &str = "Output format: table, json (one object per line) or a template";
const FORMAT_LONG: &str = "\
Output format: table, json (one object per line) or a template.

Templates use a subset of Go's syntax and the field names of the JSON output, such as '{{.ID}}\\t{{.Name}}'. Use '{{.Spec.Role}}' \
for a nested field, '{{.Labels.KEY}}' for a label, and '{{json .}}' or '{{json .Field}}' for JSON. \\t is a tab and \\n a newline. \
Start the template with 'table ' to print aligned columns with a header. An unknown field is an error.";

/// For `node ls`, whose objects have no `Name` and no `Spec`.
pub const FORMAT_LONG_NODES: &str = "\
Output format: table, json (one object per line) or a template.

Templates use a subset of Go's syntax and the field names of the JSON output, such as '{{.ID}}\\t{{.Hostname}}'. Use \
'{{.Labels.KEY}}' for a label, and '{{json .}}' or '{{json .Field}}' for JSON. \\t is a tab and \\n a newline. Start the template \
with 'table ' to print aligned columns with a header. An unknown field is an error.";

/// For lists. Each list names its filter keys with `filter::Keys::define`.
#[derive(Debug, Args)]
pub struct ListOutput {
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = filter)]
    pub filters: Vec<(String, String)>,
    #[arg(long, value_name = "FORMAT", value_parser = format, help = FORMAT_HELP, long_help = FORMAT_LONG)]
    pub format: Option<Format>,
    /// Only display IDs
    #[arg(short, long, conflicts_with = "format")]
    pub quiet: bool,
    /// Do not truncate IDs and other values
    #[arg(long)]
    pub no_trunc: bool,
}

/// For `inspect`: without `--format`, an indented JSON array.
#[derive(Debug, Args)]
pub struct InspectOutput {
    #[arg(short, long, value_name = "FORMAT", value_parser = format, help = FORMAT_HELP, long_help = FORMAT_LONG)]
    pub format: Option<Format>,
    /// Only display IDs
    #[arg(short, long, conflicts_with = "format")]
    pub quiet: bool,
}

/// For an `inspect` that also has `--pretty`.
#[derive(Debug, Args)]
pub struct PrettyInspectOutput {
    /// Print in a human-friendly format instead of JSON
    #[arg(long, conflicts_with_all = ["format", "quiet"])]
    pub pretty: bool,
    #[command(flatten)]
    pub flags: InspectOutput,
}

/// For `info`, `doctor` and `trace`, which print text by default.
#[derive(Debug, Default, Args)]
pub struct OneOutput {
    #[arg(short, long, value_name = "FORMAT", value_parser = format, help = FORMAT_HELP, long_help = FORMAT_LONG)]
    pub format: Option<Format>,
}
