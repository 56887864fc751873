//! Reads the files of a stack, and the variables for them.

use crate::args::stack::{FileArgs, StackConfigArgs};
use crate::error::CliError;
use crate::stdio::{print, say};
use crate::verbs::input::{is_stdin, read_argument, read_file};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf, absolute};
use swarm_stack::{Inputs, MAX_FILE_BYTES, Source, Stack, decode, read_env, read_stack};

const USUAL_NAMES: [&str; 4] = ["compose.yml", "compose.yaml", "docker-compose.yml", "docker-compose.yaml"];

/// Reports each problem with its position in the files, and prints notes about settings that have no effect.
pub fn read(args: &FileArgs, stack: &str) -> Result<Stack, CliError> {
    let paths = match args.files.as_slice() {
        [] => vec![usual_file()?],
        given => given.to_vec(),
    };
    let first = paths.first().filter(|path| !is_stdin(path)).and_then(|path| path.parent());
    let folder = first.filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new(".")).to_owned();
    let environment = environment(args.env_file.as_deref(), &folder)?;
    let variables = |name: &str| environment.get(name).cloned();
    let files = paths.iter().map(|path| source(path)).collect::<Result<Vec<_>, _>>()?;
    let inputs = Inputs {
        stack,
        files,
        variables: &variables,
        read: &|path| read_file(&folder.join(expand_home(path)), MAX_FILE_BYTES).map_err(|e| e.to_string()),
        exists: &|path| folder.join(expand_home(path)).exists(),
        absolute: &|path| {
            let path = folder.join(expand_home(path));
            absolute(&path).unwrap_or(path).display().to_string()
        },
    };
    let stack = read_stack(&inputs).map_err(|(sources, problems)| {
        let shown: Vec<String> = problems.iter().map(|problem| Stack::show(&sources, problem)).collect();
        if let Some((last, others)) = shown.split_last() {
            others.iter().for_each(|problem| say(&format!("error: {problem}")));
            return CliError::Failed(last.clone());
        }
        CliError::Failed("the files cannot be used".into())
    })?;
    stack.notes.iter().for_each(|note| say(&format!("note: {}", Stack::show(&stack.sources, note))));
    Ok(stack)
}

fn usual_file() -> Result<PathBuf, CliError> {
    let found = USUAL_NAMES.iter().map(PathBuf::from).find(|path| path.exists());
    found.ok_or_else(|| {
        CliError::Usage(
            "there is no compose.yml in this folder: name the files of the stack with -c FILE".into(),
        )
    })
}

fn source(path: &Path) -> Result<Source, CliError> {
    let name = if is_stdin(path) { "standard input".to_owned() } else { path.display().to_string() };
    let failed = |error: String| CliError::Failed(format!("cannot read {name}: {error}"));
    let data = read_argument(path, MAX_FILE_BYTES);
    let text = decode(&data.map_err(|e| failed(e.to_string()))?).map_err(failed)?;
    Ok(Source { name, text })
}

/// The variables of the process and of the env file (`.env` by default). Those of the process take precedence.
fn environment(file: Option<&Path>, folder: &Path) -> Result<BTreeMap<String, String>, CliError> {
    let own: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let path = file.map_or_else(|| folder.join(".env"), Path::to_owned);
    let shown = path.display();
    let data = match read_file(&path, MAX_FILE_BYTES) {
        Ok(data) => data,
        Err(e) if file.is_none() && e.kind() == std::io::ErrorKind::NotFound => return Ok(own),
        Err(e) => return Err(CliError::Failed(format!("cannot read {shown}: {e}"))),
    };
    let text = decode(&data).map_err(|error| CliError::Failed(format!("cannot read {shown}: {error}")))?;
    let read = read_env(&text, &|name| own.get(name).cloned());
    let mut all = read.map_err(|(line, error)| CliError::Failed(format!("{shown}:{line}: {error}")))?;
    all.extend(own);
    Ok(all)
}

fn expand_home(path: &str) -> PathBuf {
    match (path.strip_prefix("~/"), std::env::var_os("HOME")) {
        (Some(rest), Some(home)) => Path::new(&home).join(rest),
        _ => PathBuf::from(path),
    }
}

/// Prints the services, networks, secrets and configs that the files describe, without the contents of secrets.
pub fn print_config(args: &StackConfigArgs) -> Result<(), CliError> {
    let stack = read(&args.files, &args.stack)?;
    let networks =
        stack.networks.iter().map(|one| json!({ "Name": one.name, "External": one.spec.is_none() }));
    let files = stack.files.iter().map(
        |one| json!({ "Kind": one.kind.as_str(), "Name": one.name, "External": one.contents.is_none() }),
    );
    let shown = json!({
        "Services": stack.services.iter().map(|service| service.spec.to_json()).collect::<Vec<_>>(),
        "Networks": networks.collect::<Vec<_>>(),
        "Files": files.collect::<Vec<_>>(),
    });
    let text = serde_json::to_string_pretty(&shown).map_err(|e| CliError::Failed(e.to_string()))?;
    print(&format!("{text}\n"))
}
