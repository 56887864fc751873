//! Finds the packages on this machine, and brings one to a host.

use super::fleet::Fleet;
use super::report::progress;
use super::session::{MAX_OUTPUT_BYTES, Session};
use crate::args::host::PackageArgs;
use crate::error::{CliError, exit};
use crate::stdio::say;
use crate::verbs::input::read_file;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use swarm_hosts::{Host, Package, PackageChoice, PackageSource, Version};
use swarm_model::text::decode;
use swarm_model::{Digest, binary_size};

const MAX_DESCRIPTION_BYTES: usize = 4_096;
/// The host gives up on an upload if one piece takes five minutes.
const PIECE_BYTES: usize = 4 << 20;

/// The default directory may be missing, because members keep their package.
pub fn list(args: &PackageArgs) -> Result<Vec<PackageChoice>, CliError> {
    let Some(directory) = args.directory.clone().or_else(default_directory) else { return Ok(Vec::new()) };
    let entries = match std::fs::read_dir(&directory) {
        Err(error) if error.kind() == ErrorKind::NotFound && args.directory.is_none() => {
            return Ok(Vec::new());
        }
        Err(error) if error.kind() == ErrorKind::NotADirectory => {
            return Err(CliError::Usage(
                "`--packages` takes the directory of the packages, and not a file".into(),
            ));
        }
        entries => entries
            .and_then(Iterator::collect::<Result<Vec<_>, _>>)
            .map_err(|error| unreadable(&directory, &error))?,
    };
    let mut names: Vec<String> =
        entries.iter().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| name.starts_with("swarmd") && name.ends_with(".json"));
    names.sort();
    if names.is_empty() && args.directory.is_some() {
        return Err(CliError::Failed(format!(
            "{} has no packages with their .json files",
            directory.display()
        ))
        .with_help("download each package with its .json file from a release, or run `make package` in swarmd's source"));
    }
    names.iter().map(|name| describe(&directory.join(name))).collect()
}

fn default_directory() -> Option<PathBuf> {
    let chosen = std::env::var_os("XDG_DATA_HOME").filter(|value| !value.is_empty()).map(PathBuf::from);
    Some(chosen.or_else(|| Some(std::env::home_dir()?.join(".local/share")))?.join("swarmctl/packages"))
}

/// Where `install.sh` has put the packages that it replaced. `None` if they have another version, as after two scripts without an upgrade.
pub fn previous_directory(version: Option<Version>) -> Option<PathBuf> {
    let directory = default_directory()?.join("previous");
    let kept = list(&PackageArgs { directory: Some(directory.clone()) }).ok()?;
    kept.iter().any(|choice| Some(choice.package.version) == version).then_some(directory)
}

fn describe(path: &Path) -> Result<PackageChoice, CliError> {
    let bytes = read_file(path, MAX_DESCRIPTION_BYTES).map_err(|error| unreadable(path, &error))?;
    let text = decode(&bytes).map_err(|error| unreadable(path, &error))?;
    let package = serde_json::from_str(&text).map_err(|error| unreadable(path, &error))?;
    Ok(PackageChoice { package, source: PackageSource::File(path.with_extension("").display().to_string()) })
}

fn unreadable(path: &Path, cause: &dyn Display) -> CliError {
    CliError::Failed(format!("cannot read {}: {cause}", path.display()))
}

/// The verified contents of a plan's packages.
pub struct Contents(BTreeMap<Digest, Vec<u8>>);

impl Contents {
    pub async fn load(
        fleet: &Fleet,
        choices: impl Iterator<Item = &PackageChoice>,
    ) -> Result<Self, CliError> {
        let distinct: BTreeMap<Digest, &PackageSource> =
            choices.map(|choice| (choice.package.digest, &choice.source)).collect();
        let mut contents = BTreeMap::new();
        for (digest, source) in distinct {
            let (name, bytes) = read(fleet, source).await?;
            if swarm_images::sha256(&bytes) != digest {
                return Err(CliError::Failed(format!("{name} does not match its checksum")).with_help(
                    "run the release's `install.sh` again, or `make install` in swarmd's source",
                ));
            }
            contents.insert(digest, bytes);
        }
        Ok(Self(contents))
    }

    pub async fn upload(&self, package: &Package, host: &Host, session: &Session) -> Result<(), CliError> {
        let format = package.format.to_string();
        let is_uploaded = ["is_uploaded", &format, &package.digest.hex()];
        if session.test(&is_uploaded).await? {
            return Ok(());
        }
        let bytes = self.0.get(&package.digest).map(Vec::as_slice).unwrap_or_default();
        progress(host.name(), format!("upload the package ({})", binary_size(bytes.len() as u64)));
        session.run(&["begin_upload"]).await?;
        for piece in bytes.chunks(PIECE_BYTES) {
            session.exchange(&["receive", &format, &piece.len().to_string()], piece).await?;
        }
        match session.test(&is_uploaded).await? {
            true => Ok(()),
            false => Err(CliError::Failed(format!(
                "{}: the uploaded package does not match its checksum",
                host.destination
            ))),
        }
    }
}

/// Returns a name for errors, and the bytes.
async fn read(fleet: &Fleet, source: &PackageSource) -> Result<(String, Vec<u8>), CliError> {
    match source {
        PackageSource::File(name) => {
            let path = Path::new(name);
            Ok((
                name.clone(),
                read_file(path, MAX_OUTPUT_BYTES as usize).map_err(|error| unreadable(path, &error))?,
            ))
        }
        PackageSource::Host(position) => {
            let (host, session) = fleet.at(*position)?;
            say(&format!("Copying the cluster's package from {}", host.name()));
            Ok((format!("the package on {}", host.name()), session.exchange(&["kept_package"], &[]).await?))
        }
    }
}

/// Installs an uploaded package. Afterward, the daemon runs its build.
pub async fn install(package: &Package, host: &Host, session: &Session) -> Result<(), CliError> {
    let description = serde_json::to_string(package).map_err(|error| CliError::Failed(error.to_string()))?;
    let installed = session
        .run_apt(
            host.name(),
            &["install_package", &package.format.to_string(), &package.build.hex(), &description],
        )
        .await;
    with_journal(installed, session).await
}

/// Prints the end of the daemon's log before an error.
pub async fn with_journal(result: Result<(), CliError>, session: &Session) -> Result<(), CliError> {
    if result.as_ref().is_err_and(|error| error.exit_code() != exit::INTERRUPTED) {
        session.call(&["journal"]).await.unwrap_or_default().lines().for_each(say);
    }
    result
}
