//! Judges two services that write to the same files.

use crate::Storage;
use crate::databases::is_data_directory;
use crate::document::parse_stored;
use crate::replica_volumes::{SHARES_VOLUMES, can_share_files};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{ServiceMode, StoredSpec, stack_name};
use swarm_spec::image::repository;
use swarm_spec::path::from_root;
use swarm_spec::{ContainerSpec, DataKind, is_scratch};

/// The worse one comes last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// This may be intended.
    MixedFiles,
    /// Two servers would open one database.
    Corruption,
}

pub struct Writer<'s> {
    pub spec: &'s StoredSpec,
    /// The writable mounts.
    pub storage: Vec<Storage>,
    container: ContainerSpec,
}

/// A service would write to storage that `other` writes to.
pub struct Clash<'s> {
    pub storage: Storage,
    pub other: &'s StoredSpec,
    pub harm: Harm,
    /// True if the service has had the storage, and is only being scaled up from 0.
    pub was_own: bool,
}

impl<'s> Writer<'s> {
    /// `None` if the service writes to no storage.
    pub fn of(spec: &'s StoredSpec) -> Option<Self> {
        let parsed = parse_stored(spec);
        let mut storage = Storage::of(&parsed);
        storage.retain(|storage| storage.is_writable);
        (!storage.is_empty()).then_some(Self { spec, storage, container: parsed.task.container })
    }

    /// True if the service is scaled to 0. It still owns its files, because operators stop a service for an export or a repair.
    pub fn is_stopped(&self) -> bool {
        self.spec.mode == (ServiceMode::Replicated { replicas: 0 })
    }

    pub fn has_database(&self) -> bool {
        self.storage.iter().any(|storage| self.is_guarded(storage))
    }

    /// True if both run the same program, so that neither is the other's sidecar.
    pub fn is_twin_of(&self, other: &Writer<'_>) -> bool {
        let [a, b] = [&self.container, &other.container];
        repository(&a.image) == repository(&b.image) && a.command == b.command && a.args == b.args
    }

    /// One for each pair of mounts with common files.
    pub fn clashes<'o>(&self, other: &Writer<'o>) -> Vec<Clash<'o>> {
        let pairs = self.storage.iter().flat_map(|own| other.storage.iter().map(move |theirs| (own, theirs)));
        let mut clashes = Vec::new();
        for (own, theirs) in pairs.filter(|(own, theirs)| own.overlaps(theirs)) {
            let harm = self.harm(own, other, theirs);
            if harm == Harm::Corruption || !is_scratch(&own.target) {
                clashes.push(Clash { storage: own.clone(), other: other.spec, harm, was_own: false });
            }
        }
        clashes
    }

    fn harm(&self, own: &Storage, other: &Writer<'_>, theirs: &Storage) -> Harm {
        let is_database = match (self.is_guarded(own), other.is_guarded(theirs)) {
            (true, true) => true,
            (false, false) => false,
            // Staging often lacks the backups of production.
            _ => self.is_twin_of(other) && own.target == theirs.target,
        };
        let are_servers = !self.spec.mode.is_job() && !other.spec.mode.is_job();
        let is_sidecar = can_share_files(other.spec) && !self.is_twin_of(other);
        if is_database && are_servers && !can_share_files(self.spec) && !is_sidecar {
            Harm::Corruption
        } else {
            Harm::MixedFiles
        }
    }

    fn is_guarded(&self, storage: &Storage) -> bool {
        self.spec.backups.contains_key(&storage.source)
            || is_data_directory(&self.container, &from_root(&storage.target))
    }
}

impl Clash<'_> {
    /// `viewer`: the only stack whose services may be named.
    pub fn describe(&self, viewer: Option<&str>) -> String {
        let Self { storage, other, harm, was_own } = self;
        let holder = match stack_name(&other.labels) {
            stack if viewer.is_some() && viewer != stack => "a service outside your stack".into(),
            Some(stack) => format!("service \"{}\" of stack \"{stack}\"", other.name),
            None => format!("service \"{}\"", other.name),
        };
        let fix = match storage.kind {
            DataKind::BindMount => "mount another path here, or a named volume",
            DataKind::SharedVolume => "give the volume another name and another directory on the server",
            DataKind::LocalVolume | DataKind::AnonymousVolume if storage.may_be_shared() => {
                "give the volume another name and another device"
            }
            DataKind::LocalVolume | DataKind::AnonymousVolume => {
                "give the volume another name here (without `name:` and `external:`, each stack gets its own)"
            }
        };
        match harm {
            Harm::MixedFiles => format!(
                "{holder} also writes to {storage}; unless the two are meant to share their files, {fix}"
            ),
            Harm::Corruption if *was_own => format!(
                "{holder} now writes to {storage}, and a second writer corrupts a database; stop that service first, or give it \
                 storage of its own"
            ),
            Harm::Corruption if other.mode == (ServiceMode::Replicated { replicas: 0 }) => format!(
                "{holder} is scaled to 0, but has its database in {storage}; {fix}; if this service takes the database over \
                 permanently, remove the stopped one first"
            ),
            Harm::Corruption => format!(
                "{holder} already writes to {storage}, and a second writer corrupts a database; {fix}; if this service only copies \
                 the files, mount them read-only; if its program can share them, give it the label {SHARES_VOLUMES}=true"
            ),
        }
    }
}
