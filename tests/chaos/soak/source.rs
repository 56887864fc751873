//! The operator's project, and the edits to it.

use super::cluster::{PORT, SITE};
use anyhow::Result;
use swarm_tests::World;
use swarm_tests::backups::postgres_service;
use swarm_tests::project::Project;

const DOCKERFILE: &str = "FROM scratch\nCOPY root /\nCOPY code flaw /\nCMD [\"/app\", \"serve\"]\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edit {
    Code,
    Secret,
    Setting,
    Replicas,
    /// This edit and the next come with new code, so that they take effect.
    Order,
    FailureAction,
    RenameWeb,
    RenameDatabase,
    DatabaseSetting,
}

impl Edit {
    pub const ALL: [Self; 9] = [
        Self::Code,
        Self::Secret,
        Self::Setting,
        Self::Replicas,
        Self::Order,
        Self::FailureAction,
        Self::RenameWeb,
        Self::RenameDatabase,
        Self::DatabaseSetting,
    ];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    Build,
    Hook,
    Crash,
    Unhealthy,
}

impl Flaw {
    pub const ALL: [Self; 4] = [Self::Build, Self::Hook, Self::Crash, Self::Unhealthy];

    /// The command of the application that fails.
    fn command(self) -> &'static str {
        match self {
            Self::Build => "",
            Self::Hook => "migrate",
            Self::Crash => "serve",
            Self::Unhealthy => "check",
        }
    }
}

/// How often each edit was made, and what is special about one deploy.
#[derive(Debug, Clone, Copy, Default)]
pub struct Source {
    edits: [u64; Edit::ALL.len()],
    pub flaw: Option<Flaw>,
    pub has_canary: bool,
}

impl Source {
    pub fn edit(&mut self, edit: Edit) -> Self {
        self.edits[edit as usize] += 1;
        if matches!(edit, Edit::Order | Edit::FailureAction) {
            self.edit(Edit::Code);
        }
        *self
    }

    /// No other deploy has the code of the result.
    pub fn break_once(&mut self, flaw: Flaw) -> Self {
        let broken = Self { flaw: Some(flaw), ..self.edit(Edit::Code) };
        self.edit(Edit::Code);
        broken
    }

    pub fn count(&self, edit: Edit) -> u64 {
        self.edits[edit as usize]
    }

    /// The application responds with this text.
    pub fn edition(&self) -> String {
        [Edit::Code, Edit::Secret, Edit::Setting].map(|edit| self.count(edit).to_string()).join(".")
    }

    pub fn web(&self) -> &'static str {
        self.alternate(Edit::RenameWeb, ["web", "site"])
    }

    pub fn database(&self) -> &'static str {
        self.alternate(Edit::RenameDatabase, ["db", "store"])
    }

    pub fn has_same_database(&self, other: &Self) -> bool {
        self.database() == other.database()
            && self.count(Edit::DatabaseSetting) == other.count(Edit::DatabaseSetting)
    }

    fn alternate(&self, edit: Edit, values: [&'static str; 2]) -> &'static str {
        values[self.count(edit) as usize % 2]
    }

    pub fn write(&self, world: &World, project: &Project<'_>) -> Result<()> {
        let mistake = if self.flaw == Some(Flaw::Build) { "COPY missing /" } else { "" };
        project.write("Dockerfile", &format!("{DOCKERFILE}{mistake}"))?;
        project.write("code", &self.count(Edit::Code).to_string())?;
        project.write("flaw", self.flaw.map_or("", Flaw::command))?;
        project.write("key", &self.count(Edit::Secret).to_string())?;
        project.write("compose.yaml", &self.stack_file(&postgres_service(world)?))
    }

    /// Only the first service has settings for its updates.
    fn stack_file(&self, postgres: &str) -> String {
        let web = self.web();
        let database = self.database();
        let setting = self.count(Edit::Setting);
        let database_setting = self.count(Edit::DatabaseSetting);
        let replicas = self.alternate(Edit::Replicas, ["3", "4"]);
        let order = self.alternate(Edit::Order, ["start-first", "stop-first"]);
        let on_failure = self.alternate(Edit::FailureAction, ["rollback", "pause"]);
        let update = format!("monitor: 1s, failure_action: {on_failure}");
        let canary = if self.has_canary { ", x-canary: 1" } else { "" };
        format!(
            "x-app: &app
  build: .
  environment: {{SETTING: {setting}, NODE: '{{{{.Node.Hostname}}}}'}}
  secrets: [key]
services:
  {web}:
    <<: *app
    x-ports: ['{SITE}:8000/https']
    pre_start: [{{command: [/app, migrate]}}]
    depends_on: {{{database}: {{condition: service_healthy}}}}
    deploy: {{replicas: {replicas}, update_config: {{{update}, order: {order}{canary}}}}}
  api:
    <<: *app
    ports: ['{PORT}:8000']
    healthcheck: {{test: [CMD, /app, check], interval: 2s, start_period: 15s}}
    deploy: {{replicas: 2}}
  {database}: {{{postgres}, environment: {{SETTING: {database_setting}}},
    networks: {{default: {{aliases: [postgres]}}}}}}
secrets: {{key: {{file: ./key}}}}
volumes: {{data: {{x-backup: '*/2 * * * *'}}}}
"
        )
    }
}

/// Copies the application and its libraries into the build context.
pub fn install_application(project: &Project<'_>) -> Result<()> {
    let app = env!("CARGO_BIN_EXE_soak-app");
    let root = project.path("root");
    let script = format!(
        "set -e; mkdir {0}; cd {0}; strip -o app {app}; cp --parents $(ldd app | grep -o '/[^ ]*') .",
        root.display()
    );
    project.host.sh(&script)?.ok().map(drop)
}
