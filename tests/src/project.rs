//! A user's source directory, in which `swarmctl` and `docker` run with buildx.
//!
//! The Dockerfile has three layers: BusyBox, the file `data`, and the file `page`, which the image serves on port 80.

use crate::host::{Host, binary};
use crate::run::{Output, run};
use anyhow::{Context, Result};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A deploy builds, uploads, and waits for the rollout.
const COMMAND_LIMIT: Duration = Duration::from_secs(240);
pub const DOCKERFILE: &str = r#"FROM scratch
COPY busybox /bin/busybox
COPY data /data
COPY page /www/index.html
CMD ["/bin/busybox", "httpd", "-f", "-p", "80", "-h", "/www"]
"#;

pub struct Project<'h> {
    pub host: &'h Host,
    /// The parent of the build context. It also has the client's configuration and temporary files.
    home: PathBuf,
    /// The first arguments of `swarmctl`.
    connection: String,
    engine_url: String,
}

impl<'h> Project<'h> {
    /// The commands run on this host, with its daemon and its engine.
    pub fn new(host: &'h Host, world: &Path, name: &str) -> Result<Self> {
        let home = world.join(format!("project-{name}"));
        for directory in ["source", "tmp", "docker/cli-plugins"] {
            fs::create_dir_all(home.join(directory))?;
        }
        symlink(find_buildx()?, home.join("docker/cli-plugins/docker-buildx"))?;
        let engine_url = "unix:///var/run/docker.sock".to_owned();
        let project = Self { host, home, connection: String::new(), engine_url };
        fs::copy("/bin/busybox", project.path("busybox"))
            .context("no /bin/busybox (package busybox-static)")?;
        project.write("Dockerfile", DOCKERFILE)?;
        project.write("data", name)?;
        project.write("page", "one")?;
        Ok(project)
    }

    /// Creates a user with these flags of `user create`. `swarmctl` then connects to the manager as that user.
    pub fn connect(self, manager: &Host, user: &str) -> Result<Self> {
        let identity = self.home.join(format!("identity-{}", manager.name));
        manager.ctl(&format!("user create {user} -o {}", identity.display()))?.ok()?;
        Ok(self.with_identity(std::slice::from_ref(manager), &identity))
    }

    /// `swarmctl` then connects to any of these managers.
    pub fn with_identity(self, managers: &[Host], identity: &Path) -> Self {
        let urls: Vec<String> = managers.iter().map(|manager| format!("tcp://{}:2377", manager.ip)).collect();
        Self { connection: format!("-H {} --identity {}", urls.join(","), identity.display()), ..self }
    }

    /// Sets `DOCKER_HOST`.
    pub fn with_engine(self, engine_url: String) -> Self {
        Self { engine_url, ..self }
    }

    /// The path of a file, relative to the build context.
    pub fn path(&self, file: &str) -> PathBuf {
        self.home.join("source").join(file)
    }

    /// The commands' `XDG_DATA_HOME`.
    pub fn data_home(&self) -> PathBuf {
        self.home.join("data")
    }

    /// A `swarmctl` that is installed here runs in place of the one under test.
    pub fn bin_directory(&self) -> PathBuf {
        self.home.join("bin")
    }

    pub fn write(&self, file: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.path(file), text)?)
    }

    /// Random bytes do not compress, so their layer has this size on the wire and on disk.
    pub fn write_random(&self, file: &str, bytes: u64) -> Result<()> {
        std::io::copy(&mut File::open("/dev/urandom")?.take(bytes), &mut File::create(self.path(file))?)?;
        Ok(())
    }

    /// Builds the Dockerfile into the engine, without `swarmctl`.
    pub fn build(&self, tag: &str) -> Result<()> {
        self.docker(&format!("buildx build --load --quiet --tag {tag} ."))?.ok().map(drop)
    }

    /// Runs `docker` with these arguments, separated by blanks.
    pub fn docker(&self, words: &str) -> Result<Output> {
        self.run("docker", words)
    }

    /// Runs `swarmctl` with these arguments, separated by blanks.
    pub fn ctl(&self, words: &str) -> Result<Output> {
        let installed = self.bin_directory().join("swarmctl");
        let program = if installed.exists() { installed.display().to_string() } else { binary("swarmctl")? };
        self.run(&program, &format!("{} {words}", self.connection))
    }

    /// Like `ctl`, and calls `act` while the command runs. If `act` fails, the command is killed.
    pub fn ctl_during(&self, words: &str, act: impl FnOnce() -> Result<()>) -> Result<Output> {
        std::thread::scope(|scope| {
            let command = scope.spawn(|| self.ctl(words));
            let acted = act();
            if acted.is_err() {
                // The command may have exited.
                let _ = self.kill_command();
            }
            let output = command.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            acted.with_context(|| output.to_string())?;
            Ok(output)
        })
    }

    /// The process id of the running command inside of the host's namespaces.
    pub fn command_pid(&self) -> Result<i32> {
        Ok(fs::read_to_string(self.home.join("pid"))?.trim().parse()?)
    }

    pub fn kill_command(&self) -> Result<()> {
        self.signal_command("KILL")
    }

    pub fn signal_command(&self, signal: &str) -> Result<()> {
        self.host.sh(&format!("kill -s {signal} {}", self.command_pid()?))?.ok().map(drop)
    }

    /// The names in the commands' `TMPDIR`.
    pub fn temporary_files(&self) -> Result<Vec<PathBuf>> {
        fs::read_dir(self.home.join("tmp"))?.map(|entry| Ok(entry?.path())).collect()
    }

    fn run(&self, program: &str, words: &str) -> Result<Output> {
        let mut command = self.host.space.limited(COMMAND_LIMIT, "sh");
        command.args(["-c", r#"cd "$0/source" && echo $$ >../pid && exec "$@""#]).arg(&self.home);
        command.arg(program).args(words.split_whitespace());
        command.env("DOCKER_CONFIG", self.home.join("docker")).env("DOCKER_HOST", &self.engine_url);
        command.env("TMPDIR", self.home.join("tmp")).env("XDG_DATA_HOME", self.data_home());
        command.env("XDG_CACHE_HOME", self.home.join("cache"));
        for variable in ["DOCKER_CONTEXT", "BUILDX_BUILDER", "COMPOSE_FILE", "HTTP_PROXY", "http_proxy"] {
            command.env_remove(variable);
        }
        let mut output = run(command, COMMAND_LIMIT + Duration::from_secs(5))?;
        output.line = format!("{}# {program} {words}", self.host.name);
        self.host.record_panic(&output);
        Ok(output)
    }
}

fn find_buildx() -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|dir| dir.join("docker-buildx")).find(|file| file.is_file());
    Ok(found
        .context("no docker-buildx in PATH; run the test under scripts/with-docker.sh")?
        .canonicalize()?)
}
