//! The stack of `docs/guides/database.md` on three managers, with a reader who follows one section of a guide at a time.
//!
//! The reader runs a section's commands as `page.rs` describes. A `yaml` block replaces those keys of the stack file's services that it
//! has. An `sh` block is saved under the name in its first line.

use super::super::page::{self, Command, Step};
use super::super::read;
use crate::hosts::laptop::SOURCE;
use crate::services::wait_for_engines;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use swarm_tests::backups::Repository;
use swarm_tests::docker::Engine;
use swarm_tests::host::binary;
use swarm_tests::run::run;
use swarm_tests::{Output, World, eventually, within};

const DATABASE: &str = "database.md";
/// The first use of the images downloads PostgreSQL.
const COMMAND_LIMIT: Duration = Duration::from_secs(400);
/// A command with one of these changes nothing, so the reader repeats it until it shows the expected state.
const VIEWS: [&str; 5] = [" ls", " ps ", " logs ", " job run ", "pg_stat_replication"];
const TABLE: &str = "SET ROLE shop; CREATE TABLE orders (id uuid PRIMARY KEY DEFAULT gen_random_uuid())";

/// `web` adds rows, and appends the ID of each acknowledged one to a file that has the name of its host.
const APPLICATION: &str = r#"
services:
  web:
    build: !reset null
    image: postgres:17.6
    init: true
    hostname: "on-{{.Node.Hostname}}"
    command: [sh, -c, "while :; do sh /write.sh; sleep 1; done"]
    stop_signal: SIGTERM
    configs: [{source: write, target: /write.sh}]
    volumes: ["ACKNOWLEDGED:/var/log/rows"]
configs:
  write:
    content: |
      export PGHOST=$${PGHOST:-db} PGPASSWORD=$$(cat /run/secrets/db_password)
      psql shop -qAtc 'INSERT INTO orders DEFAULT VALUES RETURNING id' >>/var/log/rows/$$(hostname)
"#;

struct Image {
    tag: &'static str,
    /// The file of `scripts/postgres-images.sh`.
    archive: &'static str,
    data: &'static str,
    volume: &'static str,
}

const IMAGES: [Image; 2] = [
    Image {
        tag: "postgres:17.6",
        archive: "17.tar",
        data: "/var/lib/postgresql/data",
        volume: "/var/lib/postgresql/data",
    },
    Image {
        tag: "postgres:18.6",
        archive: "18.tar",
        data: "/var/lib/postgresql/18/docker",
        volume: "/var/lib/postgresql",
    },
];

pub struct Shop<'w> {
    world: &'w World,
    engines: Vec<Engine<'w>>,
    project: PathBuf,
    /// Each edit is a YAML document that overrides the earlier ones.
    pub stack_file: String,
    /// Each pair has a text of the pages, and the text that the reader types instead.
    pub substitutions: Vec<(&'static str, &'static str)>,
    /// The lines of the pages that did not appear.
    missing: Vec<String>,
}

impl<'w> Shop<'w> {
    /// Afterward, the database runs on host2, and each host has a replica of `web` that writes to it.
    pub fn deploy(world: &'w World) -> Result<Self> {
        let engines = world.hosts().iter().map(|host| Engine::start_on(host, world.dir()));
        let mut shop = Self {
            world,
            engines: engines.collect::<Result<_>>()?,
            project: world.dir().join("project"),
            stack_file: String::new(),
            // There is no registry, and no terminal in which to answer.
            substitutions: vec![
                ("--resolve-image changed", "--resolve-image never"),
                ("node replace", "node replace --yes"),
            ],
            missing: Vec::new(),
        };
        fs::create_dir(&shop.project)?;
        fs::create_dir(shop.acknowledgments())?;
        shop.engines.iter().try_for_each(import_images)?;
        world.form(&["manager", "manager"])?;
        wait_for_engines(world.host(1), 3)?;
        Repository::directory(world)?.configure(world.host(1))?;

        for heading in ["Choose a host", "Create the passwords", "Add the database to the stack"] {
            shop.follow(DATABASE, heading)?;
        }
        shop.edit(&APPLICATION.replace("ACKNOWLEDGED", &shop.acknowledgments().display().to_string()));
        shop.follow(DATABASE, "Deploy")?;
        shop.query("db", TABLE)?;
        shop.edit("services: {web: {deploy: {replicas: 3}}}");
        shop.run("swarmctl stack deploy --resolve-image never shop")?.ok()?;
        shop.await_write()?;
        Ok(shop)
    }

    /// Follows the text from this heading to the next one.
    pub fn follow(&mut self, guide: &str, heading: &str) -> Result<()> {
        let page = read(&format!("docs/guides/{guide}"))?;
        let (_, rest) = page
            .split_once(&format!("## {heading}\n"))
            .with_context(|| format!("{guide} lacks {heading:?}"))?;
        let section = rest.split("\n##").next().unwrap_or_default().to_owned();
        let section = self.substitutions.iter().fold(section, |text, (from, to)| text.replace(from, to));
        ensure!(section.contains("```"), "{heading:?} has nothing to follow");
        section.split("```").skip(1).step_by(2).try_for_each(|block| self.follow_block(block))
    }

    fn follow_block(&mut self, block: &str) -> Result<()> {
        if let Some(keys) = block.strip_prefix("yaml\n") {
            self.edit(&keys.lines().map(overriding).collect::<Vec<_>>().join("\n"));
        } else if let Some(script) = block.strip_prefix("sh\n") {
            let name = script.lines().next().and_then(|line| line.strip_prefix("# "));
            fs::write(self.project.join(name.context("a script has no name")?), script)?;
        } else {
            for step in page::steps(&format!("```{block}```")) {
                if let Step::Command(command) = step {
                    self.enter(with_loop_body(command))?;
                }
            }
        }
        Ok(())
    }

    /// Other output than the page's does not stop the reader, so one run shows all of it.
    fn enter(&mut self, command: Command) -> Result<()> {
        let is_view = VIEWS.iter().any(|view| command.script.contains(view));
        let mut output = self.run_merged(&command)?;
        if is_view && ensure_shown(&command, &output.stdout).is_err() {
            // The last output is checked below.
            let _ = eventually("the view changes", || self.look_again(&command, &mut output));
        }
        eprintln!("laptop$ {}\n{}({:.1?})", command.script, output.stdout, output.took);
        self.missing.extend(ensure_shown(&command, &output.ok()?).err().map(|error| error.to_string()));
        Ok(())
    }

    fn look_again(&self, command: &Command, output: &mut Output) -> Result<()> {
        *output = self.run_merged(command)?;
        ensure_shown(command, &output.stdout)
    }

    fn run_merged(&self, command: &Command) -> Result<Output> {
        self.run(&format!("exec 2>&1; {}", command.script))
    }

    pub fn finish(self) -> Result<()> {
        ensure!(self.missing.is_empty(), "the page shows other output:\n\n{}", self.missing.join("\n"));
        Ok(())
    }

    pub fn edit(&mut self, document: &str) {
        self.stack_file += &format!("---\n{document}\n");
    }

    /// Runs a script in the project's directory, on host1.
    pub fn run(&self, script: &str) -> Result<Output> {
        fs::write(self.project.join("compose.yml"), &self.stack_file)?;
        let mut shell = self.world.host(1).space.limited(COMMAND_LIMIT, "bash");
        shell
            .args(["-c", &format!(r#"swarmctl() {{ "$SWARMCTL" "$@"; }}; cd "$PROJECT" || exit; {script}"#)]);
        shell.env("SWARMCTL", binary("swarmctl")?).env("PROJECT", &self.project);
        run(shell, COMMAND_LIMIT + Duration::from_secs(5))
    }

    pub fn await_output(&self, script: &str, text: &str) -> Result<()> {
        eventually(&format!("`{script}` prints {text:?}"), || {
            let output = self.run(script)?.ok()?;
            ensure!(output.contains(text), "{output}");
            Ok(())
        })
    }

    /// Waits for this many more backups of `shop_data`.
    pub fn await_backups(&self, count: usize) -> Result<()> {
        let wanted = self.backup_count()? + count;
        let waited = within(COMMAND_LIMIT, "the schedule makes backups", || {
            ensure!(self.backup_count()? >= wanted);
            Ok(())
        });
        waited.map(drop)
    }

    fn backup_count(&self) -> Result<usize> {
        Ok(self.run("swarmctl volume backups -q shop_data")?.ok()?.lines().count())
    }

    pub fn engine(&self, host: &str) -> Result<&Engine<'w>> {
        self.engines.iter().find(|engine| engine.host.name == host).context("no such host")
    }

    /// Returns when the cluster has noticed, as the reader would have.
    pub fn cut_power(&self, host: &str) -> Result<()> {
        self.engine(host)?.cut_power()?;
        self.await_output(&format!("swarmctl node ls | grep {host}"), "Down")
    }

    pub fn query(&self, service: &str, sql: &str) -> Result<String> {
        self.run(&format!("swarmctl service exec shop_{service} -- psql -U postgres shop -qAtc '{sql}'"))?
            .ok()
    }

    pub fn rows(&self, service: &str) -> Result<BTreeSet<String>> {
        Ok(self.query(service, "SELECT id FROM orders")?.lines().map(String::from).collect())
    }

    fn acknowledgments(&self) -> PathBuf {
        self.world.dir().join("log")
    }

    pub fn acknowledged(&self) -> Result<BTreeSet<String>> {
        let mut rows = BTreeSet::new();
        for file in fs::read_dir(self.acknowledgments())? {
            rows.extend(read_lines(&file?.path())?);
        }
        Ok(rows)
    }

    /// Counts the acknowledged rows that this service's database lacks.
    pub fn lost_rows(&self, service: &str) -> Result<usize> {
        let acknowledged = self.acknowledged()?;
        let lost = acknowledged.difference(&self.rows(service)?).count();
        eprintln!("{service} lacks {lost} of {} acknowledged rows", acknowledged.len());
        Ok(lost)
    }

    pub fn await_write(&self) -> Result<()> {
        self.await_write_from("host1")
    }

    pub fn await_write_from(&self, host: &str) -> Result<()> {
        let file = self.acknowledgments().join(format!("on-{host}"));
        let before = read_lines(&file).unwrap_or_default().len();
        eventually(&format!("the application on {host} writes"), || {
            ensure!(read_lines(&file)?.len() > before);
            Ok(())
        })
    }
}

fn read_lines(file: &Path) -> Result<Vec<String>> {
    Ok(fs::read_to_string(file)?.lines().map(String::from).collect())
}

fn import_images(engine: &Engine) -> Result<()> {
    let script = std::process::Command::new(format!("{SOURCE}/scripts/postgres-images.sh"));
    let directory = run(script, COMMAND_LIMIT)?.ok().context("run `make full-packages`")?;
    for image in IMAGES {
        let instructions = [
            &format!("ENV PATH=/usr/local/bin:/bin PGDATA={}", image.data),
            &format!("VOLUME {}", image.volume),
            "STOPSIGNAL SIGINT",
            r#"ENTRYPOINT ["docker-entrypoint.sh"]"#,
            r#"CMD ["postgres"]"#,
        ];
        let mut import = engine.host.space.limited(COMMAND_LIMIT, "docker");
        import.arg("import").args(instructions.iter().flat_map(|instruction| ["--change", instruction]));
        import.arg(format!("{directory}/{}", image.archive)).arg(image.tag);
        run(import, COMMAND_LIMIT)?.ok()?;
    }
    Ok(())
}

/// Makes a service's key replace its earlier value, with which it would otherwise be merged.
fn overriding(line: &str) -> String {
    let is_key = line.strip_prefix("    ").is_some_and(|key| key.starts_with(char::is_alphabetic));
    if is_key { line.replacen(':', ": !override", 1) } else { line.to_owned() }
}

/// `page.rs` takes the body of a shell loop for output.
fn with_loop_body(mut command: Command) -> Command {
    if command.script.ends_with("; do") {
        command.script = format!("{}\n{}", command.script, std::mem::take(&mut command.shown).join("\n"));
    }
    command
}

fn ensure_shown(command: &Command, output: &str) -> Result<()> {
    // Without a terminal, a deploy prints a line for each change of a service, and no table.
    let shown = command.shown.iter().filter(|line| !is_row_of_deploy(line)).cloned().collect();
    let expected = Command { machine: command.machine.clone(), script: command.script.clone(), shown };
    let missing = expected.missing_line(output);
    ensure!(missing.is_none(), "`{}` did not print {missing:?}, but\n{output}", command.script);
    Ok(())
}

fn is_row_of_deploy(line: &str) -> bool {
    matches!(line.split_whitespace().nth(1), Some("done" | "unchanged"))
}
