//! Compares the CPU of the program that a container starts with the image's platform. A builder labels an image with the platform that it was
//! asked for, whatever the files are. Other binaries do not count, because toolchains and packages ship them for many CPUs.

use super::files::{Files, UnreadLayer};
use serde::Deserialize;
use std::path::{Path, PathBuf};

const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Limits a chain of interpreters and wrappers.
const MAX_PROGRAMS: usize = 8;
/// The values of `e_machine` in an ELF header.
const MACHINES: [(u16, &str); 8] = [
    (3, "386"),
    (21, "ppc64le"),
    (22, "s390x"),
    (40, "arm"),
    (62, "amd64"),
    (183, "arm64"),
    (243, "riscv64"),
    (258, "loong64"),
];

/// How a container starts. An empty field leaves the image's value.
#[derive(Debug, Clone, Default)]
pub struct Launch {
    pub entrypoint: Vec<String>,
    pub command: Vec<String>,
    pub env: Vec<String>,
    pub directory: String,
}

#[derive(Debug, PartialEq, Eq)]
pub struct ForeignProgram {
    pub path: PathBuf,
    pub architecture: &'static str,
}

#[derive(Deserialize)]
struct Document {
    architecture: String,
    config: Option<Defaults>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Defaults {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    working_dir: Option<String>,
}

impl Files {
    /// A program that cannot be found passes, because a mount may provide it.
    pub fn foreign_program(
        &mut self,
        config_json: &[u8],
        launches: &[Launch],
    ) -> Result<Option<ForeignProgram>, UnreadLayer> {
        let Ok(Document { architecture, config }) = serde_json::from_slice(config_json) else {
            return Ok(None);
        };
        if !MACHINES.iter().any(|(_, name)| *name == architecture) {
            return Ok(None);
        }
        let launches = launches.iter().map(|launch| launch.clone().over(config.clone().unwrap_or_default()));
        launches
            .map(|launch| launch.foreign_program(self, &architecture))
            .find_map(Result::transpose)
            .transpose()
    }
}

impl Launch {
    fn over(mut self, image: Defaults) -> Self {
        if self.entrypoint.is_empty() {
            self.entrypoint = image.entrypoint.unwrap_or_default();
            if self.command.is_empty() {
                self.command = image.cmd.unwrap_or_default();
            }
        }
        if self.directory.is_empty() {
            self.directory = image.working_dir.unwrap_or_default();
        }
        self.env.extend(image.env.unwrap_or_default());
        self
    }

    fn foreign_program(&self, files: &mut Files, label: &str) -> Result<Option<ForeignProgram>, UnreadLayer> {
        let words = self.entrypoint.iter().chain(&self.command);
        let mut line: Vec<String> = words.skip_while(|word| word.is_empty()).cloned().collect();
        for _ in 0..MAX_PROGRAMS {
            let Some(program) = line.first() else { break };
            let Some((path, head)) = self.find(files, program)? else { break };
            if let Some(script) = head.strip_prefix(b"#!") {
                let script = String::from_utf8_lossy(script);
                line = script.lines().take(1).flat_map(str::split_whitespace).map(String::from).collect();
                continue;
            }
            let Some(architecture) = elf_architecture(&head) else { break };
            if architecture != label && !matches!((architecture, label), ("386", "amd64") | ("arm", "arm64"))
            {
                return Ok(Some(ForeignProgram { path, architecture }));
            }
            line = wrapped_command(&line).unwrap_or_default();
        }
        Ok(None)
    }

    /// Returns the program's path and its first bytes.
    fn find(&self, files: &mut Files, program: &str) -> Result<Option<(PathBuf, Vec<u8>)>, UnreadLayer> {
        let search_path =
            self.env.iter().find_map(|entry| entry.strip_prefix("PATH=")).unwrap_or(DEFAULT_PATH);
        let directories = if program.contains('/') { "" } else { search_path };
        for directory in directories.split(':') {
            let path = Path::new("/").join(&self.directory).join(directory).join(program);
            if let Some(head) = files.head(&path)? {
                return Ok(Some((path, head)));
            }
        }
        Ok(None)
    }
}

/// The command that a shell or a known wrapper must be able to run.
fn wrapped_command(line: &[String]) -> Option<Vec<String>> {
    let (program, args) = line.split_first()?;
    match (program.rsplit('/').next()?, args) {
        ("sh" | "ash" | "bash" | "dash", [flag, script, ..])
            if flag == "-c" && !script.contains(['|', ';', '\n']) =>
        {
            Some(script.split_whitespace().skip_while(|word| *word == "exec").map(String::from).collect())
        }
        ("env" | "tini" | "dumb-init", _) => {
            Some(args.iter().skip_while(|word| *word == "--").cloned().collect())
        }
        _ => None,
    }
}

fn elf_architecture(head: &[u8]) -> Option<&'static str> {
    const BIG_ENDIAN: u8 = 2;
    let &[0x7f, b'E', b'L', b'F', _, byte_order, .., first, second] = head.first_chunk::<20>()? else {
        return None;
    };
    let decode = if byte_order == BIG_ENDIAN { u16::from_be_bytes } else { u16::from_le_bytes };
    MACHINES.into_iter().find(|(machine, _)| *machine == decode([first, second])).map(|(_, name)| name)
}
