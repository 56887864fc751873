//! Finds and reads the files of a stack, and the variables for them.

use super::problems::{notes, report};
use crate::args::stack::{EnvFileFormat, FileArgs, StackConfigArgs};
use crate::error::CliError;
use crate::stdio::{print, say};
use crate::verbs::input::{is_stdin, read_argument, read_file};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf, absolute};
use swarm_model::escape_json;
use swarm_model::typed::yes_or_no;
use swarm_stack::plan::Deployed;
use swarm_stack::running::{COMPOSE_FILE, FileChoice, keep_running_values};
use swarm_stack::{
    Build, BuildOptions, EnvProblem, EnvVariables, Inputs, MAX_FILE_BYTES, Options, Source, Stack, decode,
    read_env, read_stack_with,
};

/// The default file names and the override file names are both in Compose's order of preference.
const DEFAULT_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

type Variables = BTreeMap<String, String>;

/// The inputs of a stack. Each file is read only once, because it may be a pipe.
pub struct StackFiles {
    paths: Vec<PathBuf>,
    sources: Vec<Source>,
    variables: Variables,
    options: Options,
    pub choice: FileChoice,
    contents: RefCell<BTreeMap<String, Result<Vec<u8>, String>>>,
}

impl StackFiles {
    pub fn open(args: &FileArgs, is_remote: bool) -> Result<Self, CliError> {
        let (paths, EnvVariables { values: variables, incomplete }) = paths_and_variables(args)?;
        let options = Options { is_remote, incomplete_variables: incomplete, ..options(args) };
        let sources = paths.iter().map(|path| source(path)).collect::<Result<_, _>>()?;
        let choice = match variables.get(COMPOSE_FILE).filter(|list| !list.is_empty()) {
            _ if !args.files.is_empty() => FileChoice::Flag,
            Some(_) => FileChoice::Variable,
            None => FileChoice::Default,
        };
        Ok(Self { paths, sources, variables, options, choice, contents: RefCell::default() })
    }

    pub fn set_remote(&mut self, is_remote: bool) {
        self.options.is_remote = is_remote;
    }

    /// Reports each problem with its position in the files.
    pub fn read(&self, stack: &str, build: BuildOptions) -> Result<Stack, CliError> {
        let inputs = Inputs {
            stack,
            files: self.sources.clone(),
            variables: &|name| self.variables.get(name).cloned(),
            read: &|path| self.content(path),
            // Without permission, the file counts as existing, so that reading it reports the real cause.
            exists: &|path| match self.resolve(path).metadata() {
                Ok(_) => true,
                Err(error) => error.kind() == ErrorKind::PermissionDenied,
            },
            absolute: &|path| {
                let path = self.resolve(path);
                absolute(&path).unwrap_or(path).display().to_string()
            },
        };
        let options = Options { build, ..self.options.clone() };
        read_stack_with(&inputs, &options)
            .map_err(|(sources, problems)| report(CliError::Failed, &sources, &problems))
    }

    fn resolve(&self, path: &str) -> PathBuf {
        directory_of(&self.paths).join(expand_home(path))
    }

    fn content(&self, path: &str) -> Result<Vec<u8>, String> {
        if let Some(known) = self.contents.borrow().get(path) {
            return known.clone();
        }
        let content = read_file(&self.resolve(path), MAX_FILE_BYTES).map_err(|e| e.to_string());
        self.contents.borrow_mut().insert(path.to_owned(), content.clone());
        content
    }
}

fn options(args: &FileArgs) -> Options {
    let env_file_format = args.env_file_format.map(|format| match format {
        EnvFileFormat::Docker => swarm_stack::EnvFileFormat::Docker,
        EnvFileFormat::Compose => swarm_stack::EnvFileFormat::Compose,
    });
    Options { profiles: args.profiles.clone(), env_file_format, ..Options::default() }
}

/// The variables of the process take precedence over those of env files. An env file can name the stack's files.
fn paths_and_variables(args: &FileArgs) -> Result<(Vec<PathBuf>, EnvVariables), CliError> {
    let values: Variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let named = match args.env_files.as_slice() {
        [] => split_paths(values.get("COMPOSE_ENV_FILES"), ","),
        given => given.to_vec(),
    };
    let is_disabled =
        values.get("COMPOSE_DISABLE_ENV_FILE").is_some_and(|value| yes_or_no(value) == Some(true));
    let uses_default = named.is_empty() && !is_disabled;
    let mut variables = EnvVariables { values, ..EnvVariables::default() };
    add_env_files(&named, &mut variables)?;
    // `.env` is read before the stack's files are chosen, because it may set `COMPOSE_FILE`. Without `-c`, this is the current directory.
    let first_directory = directory_of(&args.files);
    if uses_default {
        add_default_env_file(first_directory, &mut variables)?;
    }
    let paths = if args.files.is_empty() { default_paths(&variables.values)? } else { args.files.clone() };
    // `COMPOSE_FILE` may name a file in another directory, which can have its own `.env`.
    if uses_default && directory_of(&paths) != first_directory {
        add_default_env_file(directory_of(&paths), &mut variables)?;
    }
    Ok((paths, variables))
}

fn add_default_env_file(directory: &Path, variables: &mut EnvVariables) -> Result<(), CliError> {
    let path = directory.join(".env");
    // A directory named `.env` is usually a Python virtual environment.
    if path.exists() && !path.is_dir() {
        add_env_files(&[path], variables)?;
    }
    Ok(())
}

/// Adds the variables that are not set yet. Among the files, a later one takes precedence.
fn add_env_files(paths: &[PathBuf], variables: &mut EnvVariables) -> Result<(), CliError> {
    // A value that uses an incomplete variable is incomplete too, so `read_env` must know those of earlier files.
    let mut from_files = EnvVariables { incomplete: variables.incomplete.clone(), ..EnvVariables::default() };
    for path in paths {
        let shown = path.strip_prefix(".").unwrap_or(path).display();
        let show = |EnvProblem { line, text }| format!("{shown}:{line}: {text}");
        let data = read_file(path, MAX_FILE_BYTES)
            .map_err(|e| CliError::Failed(format!("cannot read {shown}: {e}")))?;
        let notes = read_env(&data, &|name| variables.values.get(name).cloned(), &mut from_files)
            .map_err(|error| CliError::from_message(CliError::Failed, &show(error)))?;
        for note in notes {
            say(&format!("note: {}", show(note)));
        }
    }
    // `append` overwrites, so the variables that were already set win.
    from_files.values.append(&mut variables.values);
    from_files.incomplete.append(&mut variables.incomplete);
    *variables = from_files;
    Ok(())
}

/// The files to read if the command line names none.
fn default_paths(variables: &Variables) -> Result<Vec<PathBuf>, CliError> {
    let separator = variables.get("COMPOSE_PATH_SEPARATOR").filter(|separator| !separator.is_empty());
    let named = split_paths(variables.get(COMPOSE_FILE), separator.map_or(":", String::as_str));
    if !named.is_empty() {
        let names: Vec<_> = named.iter().map(|path| path.to_string_lossy()).collect();
        say(&format!("note: reading {} (set by `COMPOSE_FILE`)", names.join(", ")));
        return Ok(named);
    }
    let Some(main) = first_existing(&DEFAULT_NAMES) else {
        return Err(CliError::Usage("no compose.yml in this directory".into())
            .with_help("specify the stack files with `-c FILE`"));
    };
    let overrides = first_existing(&OVERRIDE_NAMES);
    if let Some(name) = overrides {
        say(&format!("note: {name} is merged into {main}; use `-c {main}` to leave it out"));
    }
    Ok([main].into_iter().chain(overrides).map(PathBuf::from).collect())
}

fn first_existing(names: &[&'static str]) -> Option<&'static str> {
    let found: Vec<&str> = names.iter().copied().filter(|name| Path::new(name).exists()).collect();
    let (first, others) = found.split_first()?;
    if !others.is_empty() {
        say(&format!("note: reading {first} and not {}; choose with `-c FILE`", others.join(" or ")));
    }
    Some(first)
}

fn split_paths(list: Option<&String>, separator: &str) -> Vec<PathBuf> {
    list.iter()
        .flat_map(|list| list.split(separator))
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
        .collect()
}

/// The directory of the first file, against which the relative paths in all files are resolved. A piped file has none, so the
/// working directory is used.
fn directory_of(paths: &[PathBuf]) -> &Path {
    let parent = paths.first().and_then(|path| path.parent());
    parent.filter(|parent| !parent.as_os_str().is_empty() && !holds_pipes(parent)).unwrap_or(Path::new("."))
}

/// True for the directories of `/dev/stdin` and of a shell's `<(…)`. Others under `/dev`, such as `/dev/shm`, hold ordinary files.
fn holds_pipes(directory: &Path) -> bool {
    let is_of_process = directory.starts_with("/proc") && directory.ends_with("fd");
    is_of_process || directory == Path::new("/dev") || directory == Path::new("/dev/fd")
}

fn source(path: &Path) -> Result<Source, CliError> {
    let name = if is_stdin(path) { "standard input".to_owned() } else { path.display().to_string() };
    let failed =
        |error: String| CliError::from_message(CliError::Failed, &format!("cannot read {name}: {error}"));
    let data = read_argument(path, MAX_FILE_BYTES);
    let text = decode(&data.map_err(|e| failed(e.to_string()))?).map_err(failed)?;
    Ok(Source { name, text })
}

fn expand_home(path: &str) -> PathBuf {
    match (path.strip_prefix("~/"), std::env::var_os("HOME")) {
        (Some(rest), Some(home)) => Path::new(&home).join(rest),
        (None, Some(home)) if path == "~" => PathBuf::from(home),
        _ => PathBuf::from(path),
    }
}

/// Prints the services, networks, secrets and configs that the files describe, without the contents of secrets.
pub fn print_config(args: &StackConfigArgs) -> Result<(), CliError> {
    let is_remote = false;
    let mut stack = StackFiles::open(&args.files, is_remote)?.read(&args.stack, BuildOptions::default())?;
    // A deploy accepts a value that is cut if the service already runs that way.
    if let Err(cut) = keep_running_values(&args.stack, &mut stack, &Deployed::default()) {
        stack.notes.extend(cut);
    }
    notes(&stack).for_each(|note| say(&note));
    let networks = stack
        .networks
        .iter()
        .map(|network| json!({ "Name": network.name, "External": network.spec.is_none() }));
    let files = stack.files.iter().map(
        |file| json!({ "Kind": file.kind.as_str(), "Name": file.name, "External": file.contents.is_none() }),
    );
    let mut shown = json!({
        "Services": stack.services.iter().map(|service| service.spec.to_json()).collect::<Vec<_>>(),
        "Networks": networks.collect::<Vec<_>>(),
        "Files": files.collect::<Vec<_>>(),
    });
    if let Some((context, sections)) = stack.context.as_deref().zip(shown.as_object_mut()) {
        sections.insert("Context".into(), context.into());
    }
    if !stack.builds.is_empty()
        && let Some(sections) = shown.as_object_mut()
    {
        sections.insert(
            "Builds".into(),
            stack.builds.iter().map(|(key, build)| shown_build(key, build)).collect(),
        );
    }
    let text = serde_json::to_string_pretty(&shown).map_err(|e| CliError::Failed(e.to_string()))?;
    print(&format!("{}\n", escape_json(&text)))
}

fn shown_build(service: &str, build: &Build) -> Value {
    let Build { context, dockerfile, target, args, .. } = build;
    json!({ "Service": service, "Context": context, "Dockerfile": dockerfile, "Target": target, "Args": args })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_in_a_piped_file_begin_at_the_working_directory() {
        for file in ["-", "/dev/stdin", "/dev/fd/63", "/proc/self/fd/11"] {
            assert_eq!(directory_of(&[file.into()]), Path::new("."), "{file}");
        }
        assert_eq!(directory_of(&["/dev/shm/stack.yml".into()]), Path::new("/dev/shm"));
    }

    #[test]
    fn tilde_alone_is_the_home_directory() {
        assert_eq!(expand_home("~"), expand_home("~/"));
        assert_eq!(expand_home("~backup"), Path::new("~backup"));
    }
}
