//! Runs the commands that `doctor` names, as an operator would copy them.

use crate::host::{Host, binary};
use crate::run::Output;
use crate::{eventually, view};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::Path;

/// Everything that `doctor` finds on this host, or from here in the cluster.
pub fn findings(host: &Host) -> Result<Vec<Value>> {
    let output = host.ctl("doctor --format json")?;
    view::lines(&output.stdout).with_context(|| output.to_string())
}

pub fn text(finding: &Value, key: &str) -> String {
    view::text(finding, key).unwrap_or_default()
}

pub fn ensure_healthy(host: &Host) -> Result<()> {
    let output = host.ctl("doctor --format json")?;
    ensure!(output.code == 0 && output.stdout.is_empty(), "{output}");
    Ok(())
}

/// Waits until this is among the findings, and returns it.
pub fn finding(host: &Host, code: &str) -> Result<Value> {
    eventually(code, || {
        let all = findings(host)?;
        let found = all.iter().find(|one| text(one, "Code") == code);
        found.cloned().with_context(|| format!("{code} is not among {all:#?}"))
    })
}

/// Waits until this is the only finding, and returns it.
pub fn only_finding(host: &Host, code: &str) -> Result<Value> {
    eventually(code, || {
        let mut all = findings(host)?;
        ensure!(all.len() == 1 && text(&all[0], "Code") == code, "expected only {code}: {all:#?}");
        Ok(all.remove(0))
    })
}

/// A command that an operator copies from a finding. In the methods, `asked` is the host on which `doctor` runs.
pub struct Fix<'a> {
    /// The code of the finding.
    pub code: &'a str,
    /// The code of another finding with the same fix, if timing decides which of the two `doctor` shows.
    pub other_code: Option<&'a str>,
    /// Made by one of the functions in `swarm_health::commands`. `scripts/fixes.py` checks that each of them is used like this.
    pub command: String,
    /// The command's placeholders, which are written in capitals, each with the text that the operator puts in its place.
    pub words: &'a [(&'a str, &'a str)],
}

impl<'a> Fix<'a> {
    pub fn new(code: &'a str, command: String) -> Self {
        Self { code, other_code: None, command, words: &[] }
    }

    /// Waits until a finding of `asked` names exactly this command, runs it on a host, and waits until nothing is wrong any more.
    pub fn clears_finding(self, asked: &Host, host: &Host) -> Result<()> {
        self.run(asked, host)?;
        eventually(&format!("{} is gone", self.code), || ensure_healthy(asked))
    }

    /// Like [`Fix::clears_finding`], if something else is still wrong afterwards. Returns the finding.
    pub fn run(&self, asked: &Host, host: &Host) -> Result<Value> {
        let found = self.find(asked)?;
        let mut command = self.command.clone();
        for (word, instead) in self.words {
            ensure!(command.contains(word), "nothing replaces {word} in `{command}`");
            command = command.replace(word, instead);
        }
        run_as_operator(host, &command)?.ok()?;
        Ok(found)
    }

    /// Waits until a finding of `asked` names this command, and returns it.
    pub fn find(&self, asked: &Host) -> Result<Value> {
        eventually(&format!("{} names `{}`", self.code, self.command), || {
            let all = findings(asked)?;
            let is_expected = |code: &str| code == self.code || Some(code) == self.other_code;
            let named = |one: &&Value| is_expected(&text(one, "Code")) && names(one, &self.command);
            all.iter().find(named).cloned().with_context(|| format!("{all:#?}"))
        })
    }
}

/// True if the fix is this command, or has it in backticks.
fn names(finding: &Value, command: &str) -> bool {
    let fix = text(finding, "Cure");
    fix == command || fix.split('`').skip(1).step_by(2).any(|one| one == command)
}

/// Runs a line in a shell that finds `swarmctl` and the engine's client.
pub fn run_as_operator(host: &Host, command: &str) -> Result<Output> {
    let programs = binary("swarmctl")?;
    let programs = Path::new(&programs).parent().context("swarmctl is in no directory")?;
    host.sh(&format!("PATH={}:$PATH; {command}", programs.display()))
}
