//! Calls CNI plugins as a container runtime does: configuration on standard input, arguments in the environment.

use crate::host::{Host, binary};
use crate::run::Output;
use anyhow::{Context, Result};
use serde_json::{Value, json};

/// The directory of the standard plugins in Debian's package `containernetworking-plugins`.
const STANDARD_PLUGINS: &str = "/usr/lib/cni";

pub struct Runtime<'h> {
    host: &'h Host,
    /// The configuration of the list's first plugin, which is ours. It contains the name and version of the list, which
    /// libcni adds too.
    config: Value,
    /// The configurations of the plugins that follow.
    chained: Vec<Value>,
}

/// The arguments of one call of the plugin.
#[derive(Clone, Default)]
pub struct CniRequest<'a> {
    pub id: &'a str,
    pub netns: &'a str,
    pub ifname: &'a str,
    /// `CNI_ARGS`
    pub args: &'a str,
    /// More fields of the configuration.
    pub fields: Value,
}

impl Host {
    /// Reads the output of `swarmctl network cni-config` as a runtime reads it. `args` are its arguments.
    pub fn cni(&self, args: &str) -> Result<Runtime<'_>> {
        let list: Value = serde_json::from_str(&self.ctl(&format!("network cni-config {args}"))?.ok()?)?;
        let mut plugins = list["plugins"].as_array().context("no plugins")?.clone();
        for plugin in &mut plugins {
            plugin["name"] = list["name"].clone();
            plugin["cniVersion"] = list["cniVersion"].clone();
        }
        Ok(Runtime { host: self, config: plugins.remove(0), chained: plugins })
    }
}

impl Runtime<'_> {
    /// Uses this version of the specification from now on.
    pub fn version(mut self, version: &str) -> Self {
        self.config["cniVersion"] = json!(version);
        self
    }

    /// Runs our plugin and returns its output.
    pub fn call(&self, command: &str, asked: &CniRequest<'_>) -> Result<Output> {
        self.call_plugin(&self.config, command, asked)
    }

    fn call_plugin(&self, config: &Value, command: &str, asked: &CniRequest<'_>) -> Result<Output> {
        let mut config = config.clone();
        for (field, value) in asked.fields.as_object().into_iter().flatten() {
            config[field] = value.clone();
        }
        let text = config.to_string().replace('\'', r"'\''");
        let environment = [
            ("CNI_COMMAND", command),
            ("CNI_CONTAINERID", asked.id),
            ("CNI_NETNS", asked.netns),
            ("CNI_IFNAME", asked.ifname),
            ("CNI_ARGS", asked.args),
            ("CNI_PATH", STANDARD_PLUGINS),
        ];
        let environment: Vec<String> =
            environment.iter().map(|(name, value)| format!("{name}='{value}'")).collect();
        let plugin = match config["type"].as_str() {
            Some("swarm") => binary("swarm-cni")?,
            other => format!("{STANDARD_PLUGINS}/{}", other.context("a plugin without a type")?),
        };
        self.host.sh(&format!("printf %s '{text}' | env {} {plugin}", environment.join(" ")))
    }

    /// Runs ADD and returns the result.
    pub fn add(&self, asked: &CniRequest<'_>) -> Result<Value> {
        let said = self.call("ADD", asked)?.ok()?;
        serde_json::from_str(&said).with_context(|| said)
    }

    /// Runs ADD of each plugin in the list and returns the last result.
    pub fn add_all(&self, asked: &CniRequest<'_>) -> Result<Value> {
        self.chained.iter().try_fold(self.add(asked)?, |previous, plugin| {
            let said = self.call_plugin(plugin, "ADD", &after(asked, &previous))?.ok()?;
            serde_json::from_str(&said).with_context(|| said)
        })
    }

    /// Runs CHECK of each plugin in the list with the result of [`Self::add_all`].
    pub fn check_all(&self, asked: &CniRequest<'_>, result: &Value) -> Result<()> {
        let mut all = std::iter::once(&self.config).chain(&self.chained);
        all.try_for_each(|plugin| self.call_plugin(plugin, "CHECK", &after(asked, result))?.ok().map(drop))
    }

    /// Runs DEL of each plugin in the list, the last one first.
    pub fn del_all(&self, asked: &CniRequest<'_>) -> Result<()> {
        let mut all = self.chained.iter().rev().chain([&self.config]);
        all.try_for_each(|plugin| self.call_plugin(plugin, "DEL", asked)?.ok().map(drop))
    }

    /// Runs a command that must fail, and returns the error code.
    pub fn refusal(&self, command: &str, asked: &CniRequest<'_>) -> Result<u64> {
        let output = self.call(command, asked)?;
        let said: Value = serde_json::from_str(&output.stdout).with_context(|| output.to_string())?;
        output.clone().fails()?;
        said["code"].as_u64().with_context(|| output.to_string())
    }
}

/// The same request with the result of an earlier plugin.
fn after<'a>(asked: &CniRequest<'a>, result: &Value) -> CniRequest<'a> {
    let mut fields = asked.fields.clone();
    fields["prevResult"] = result.clone();
    CniRequest { fields, ..asked.clone() }
}
