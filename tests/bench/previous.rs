//! Measures a group with the programs of an earlier release too. Figures from different machines or days cannot be compared, so only this
//! shows whether a change has made swarmd faster or slower.
//!
//! Each release is measured by a `bench` process of its own, so both begin with fresh hosts.

use crate::report::Row;
use crate::stats::short;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use swarm_tests::host::binary_variable;

/// `bench --rows GROUP` prints the rows of one group as JSON.
pub const SUBCOMMAND: &str = "--rows";
const PROGRAMS: [&str; 2] = ["swarmd", "swarmctl"];

pub struct Previous {
    dir: PathBuf,
    /// As `swarmd --version` prints it.
    name: String,
}

impl Previous {
    pub fn in_dir(dir: &str) -> Result<Self> {
        let dir = Path::new(dir).canonicalize().with_context(|| format!("cannot open {dir:?}"))?;
        for name in PROGRAMS {
            ensure!(dir.join(name).is_file(), "{dir:?} has no {name}");
        }
        Ok(Self { name: crate::hardware::version_of(&dir.join("swarmd"))?, dir })
    }

    /// Returns the rows of the current programs, and prints them beside those of the previous ones.
    pub fn compare(&self, group: &str) -> Result<Vec<Row>> {
        let current = rows_of(group, &[])?;
        let programs = PROGRAMS.map(|name| (binary_variable(name), self.dir.join(name)));
        match rows_of(group, &programs) {
            Ok(previous) => println!("{}\n", table(&self.name, &current, &previous)),
            Err(error) => println!("{} cannot be measured in the group {group:?}: {error:#}\n", self.name),
        }
        Ok(current)
    }
}

fn rows_of(group: &str, programs: &[(String, PathBuf)]) -> Result<Vec<Row>> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args([SUBCOMMAND, group]).envs(programs.iter().cloned()).stderr(Stdio::inherit());
    let output = command.output()?;
    ensure!(output.status.success(), "the measurement ended with {}", output.status);
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn table(name: &str, current: &[Row], previous: &[Row]) -> String {
    let head = format!("| Measurement | Now | {name} | Ratio |\n| --- | --- | --- | --- |");
    current.iter().fold(head, |text, row| {
        let before = previous.iter().find(|before| before.what == row.what);
        format!("{text}\n{}", line(row, before))
    })
}

fn line(now: &Row, before: Option<&Row>) -> String {
    let ratio = now.first_figure().zip(before.and_then(Row::first_figure)).map(|(now, before)| now / before);
    let ratio = ratio.filter(|ratio| ratio.is_finite()).map(short).unwrap_or_default();
    format!("| {} | {} | {} | {ratio} |", now.what, cell(now), before.map(cell).unwrap_or_default())
}

fn cell(row: &Row) -> String {
    match row.peer.as_ref().zip(row.ratio) {
        Some(((peer, _), ratio)) => format!("{}; {} of {peer}", row.ours, short(ratio)),
        None => row.ours.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_paired_by_name_and_their_first_figures_divided() {
        let writes = |rate: &str, ratio| Row::new("writes", rate).beside("etcd", String::new(), ratio);
        let current = [Row::new("new", "3 s"), writes("15,000 /s (14,000–16,000, n=5)", 0.9)];
        let shown = table("old", &current, &[writes("7500 /s (7000–8000, n=5)", 0.45)]);
        let lines: Vec<&str> = shown.lines().skip(2).collect();
        assert_eq!(
            lines,
            [
                "| new | 3 s |  |  |",
                "| writes | 15,000 /s (14,000–16,000, n=5); 0.90 of etcd | 7500 /s (7000–8000, n=5); 0.45 of etcd | 2.00 |"
            ]
        );
    }
}
