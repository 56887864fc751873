//! Decides about all mounts of a stack together, because those of one path, and of paths within each other, share their files.

use super::decide::Decision;
use super::volumes::{ProjectVolumes, Subpaths};
use super::{Anchor, Circumstances, IfMissing, OnClient, PathBackup, ProjectMount, path_below};
use crate::{At, Problem};
use std::collections::{BTreeMap, BTreeSet};
use swarm_spec::is_scratch;

/// The name of a service, and the target of its mount.
pub(super) type MountKey = (String, String);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Ship,
    /// Each task gets that path of its node.
    Bind,
    /// The mount gets a volume of the stack, or a directory in one.
    Volume,
}

pub struct MountPlan {
    /// Lacks the mounts that a problem is about.
    pub(super) outcomes: BTreeMap<MountKey, Outcome>,
    /// Those that exist, and the new ones.
    pub(super) volumes: ProjectVolumes,
    pub notes: Vec<Problem>,
    /// About data that the stack's backups lack.
    pub warnings: Vec<Problem>,
    pub problems: Vec<Problem>,
}

/// Says how to fill a volume, given by its name, with the files of a mount, as in "run `swarmctl …`".
pub type ImportAdvice<'i> = &'i dyn Fn(&ProjectMount<'_>, &str) -> String;

struct Judged<'j> {
    mount: ProjectMount<'j>,
    circumstances: Circumstances<'j>,
    decision: Decision,
}

impl MountPlan {
    pub fn new<'m>(
        mounts: Vec<(ProjectMount<'m>, Circumstances<'m>)>,
        mut volumes: ProjectVolumes,
        import: ImportAdvice<'_>,
    ) -> Self {
        let mut mounts: Vec<Judged<'_>> = mounts.into_iter().map(Judged::alone).collect();
        if volumes.are_supported {
            give_volumes_for_backups(&mut mounts);
        }
        reject_volumes_that_overlap_binds(&mut mounts);
        let existing = volumes.clone();
        for new in new_volumes(&mounts, &existing) {
            volumes.add(new.path(), &new.circumstances.on_client);
        }
        for judged in &mut mounts {
            judged.follow(&volumes, import);
        }
        let rejected: BTreeSet<&str> =
            mounts.iter().filter(|judged| judged.outcome().is_none()).map(Judged::path).collect();
        let accepted = mounts.iter().filter(|judged| !rejected.contains(judged.path()));
        Self {
            outcomes: accepted.filter_map(|judged| Some((judged.mount.key(), judged.outcome()?))).collect(),
            notes: notes(&mounts, &existing, &volumes),
            warnings: warnings(&mounts, &volumes, import),
            problems: problems(&mounts, &volumes, import),
            volumes,
        }
    }

    /// `None` if the path is rejected.
    pub fn outcome(&self, mount: &ProjectMount<'_>) -> Option<Outcome> {
        self.outcomes.get(&mount.key()).copied()
    }
}

impl<'j> Judged<'j> {
    fn alone((mount, circumstances): (ProjectMount<'j>, Circumstances<'j>)) -> Self {
        Self { decision: mount.decide(&circumstances), mount, circumstances }
    }

    fn path(&self) -> &'j str {
        &self.mount.path.name
    }

    fn contains(&self, path: &str) -> bool {
        path_below(self.path(), path).is_some()
    }

    fn overlaps(&self, path: &str) -> bool {
        self.contains(path) || path_below(path, self.path()).is_some()
    }

    fn outcome(&self) -> Option<Outcome> {
        match self.decision {
            Decision::Ship => Some(Outcome::Ship),
            Decision::Bind => Some(Outcome::Bind),
            Decision::Volume => Some(Outcome::Volume),
            Decision::Import | Decision::Displace(_) | Decision::Reject(_) => None,
        }
    }

    /// True if the service has the mount already, and not as a volume.
    fn is_settled(&self) -> bool {
        let deployed = self.circumstances.deployed;
        deployed.is_some_and(|spec| self.mount.is_bound_in(spec) || self.mount.is_shipped_in(spec))
    }

    fn is_file(&self) -> bool {
        match self.circumstances.on_client {
            OnClient::File => true,
            OnClient::Missing => self.mount.path.if_missing == IfMissing::Mistake,
            OnClient::Empty(_) | OnClient::Directory => false,
        }
    }

    /// True for a read-only mount that has nothing to show but what others write.
    fn is_empty_reader(&self) -> bool {
        let is_empty = matches!(self.circumstances.on_client, OnClient::Missing | OnClient::Empty(_));
        let is_free = self.decision != Decision::Bind && !self.is_settled();
        self.mount.is_read_only && is_empty && is_free && !self.is_file()
    }

    /// A path that a volume has stays in it, whatever the client and the nodes have there.
    fn follow(&mut self, volumes: &ProjectVolumes, import: ImportAdvice<'_>) {
        let path = self.path();
        let Some((root, subpath)) = volumes.holding(path) else {
            if matches!(self.decision, Decision::Volume | Decision::Import) && !volumes.are_supported {
                self.decision = Decision::Reject(
                    "can become a volume only with a newer swarmd on the managers; upgrade them, or use a named volume".into(),
                );
            }
            return;
        };
        let volume = volumes.name(root);
        let is_whole = subpath.is_empty();
        let has_it = self.circumstances.deployed.is_some_and(|spec| self.mount.has_volume_in(spec, &volume));
        if !is_whole && !has_it && (self.is_file() || self.is_settled()) {
            return;
        }
        self.decision = if self.circumstances.on_client == OnClient::File {
            Decision::Reject(format!(
                "is a file here, but a directory in volume \"{volume}\"; rename the file, or remove the service and the volume"
            ))
        } else if !is_whole && !has_it && volumes.subpaths == Subpaths::OnNoNode {
            Decision::Reject(format!(
                "is a part of volume \"{volume}\", and mounting a part requires Docker 26; upgrade Docker on the nodes, or mount {root}; \
                 for a separate volume, put its files into that directory here, and {}",
                import(&self.mount, &volumes.name(path))
            ))
        } else {
            Decision::Volume
        };
    }
}

/// A path stays a bind mount if it shares files with one that has to stay, also through others.
fn give_volumes_for_backups(mounts: &mut [Judged<'_>]) {
    let bound = mounts.iter_mut().filter(|judged| judged.decision == Decision::Bind);
    let (mut free, mut staying): (Vec<_>, Vec<_>) =
        bound.partition(|judged| judged.mount.is_better_as_volume(&judged.circumstances));
    while let Some(other) = staying.pop() {
        staying.extend(free.extract_if(.., |judged| judged.overlaps(other.path())));
    }
    for judged in free {
        judged.decision = Decision::Volume;
    }
}

/// The other service would not see the volume's files.
fn reject_volumes_that_overlap_binds(mounts: &mut [Judged<'_>]) {
    let bound: Vec<ProjectMount<'_>> =
        mounts.iter().filter(|judged| judged.decision == Decision::Bind).map(|judged| judged.mount).collect();
    for judged in
        mounts.iter_mut().filter(|judged| matches!(judged.decision, Decision::Volume | Decision::Import))
    {
        if let Some(other) = bound.iter().find(|other| judged.overlaps(&other.path.name)) {
            judged.decision = Decision::Reject(format!(
                "shares files with {}, which service \"{}\" mounts from its node; create {} on that node, or use a named volume",
                other.path.name, other.service.key, judged.mount.path.absolute
            ));
        }
    }
}

/// The mounts whose paths get volumes. One volume takes all paths within each other, if each engine can mount its parts.
fn new_volumes<'m, 'j>(mounts: &'m [Judged<'j>], existing: &ProjectVolumes) -> Vec<&'m Judged<'j>> {
    let outside = || mounts.iter().filter(|judged| existing.holding(judged.path()).is_none());
    let mut new: Vec<&Judged<'_>> =
        outside().filter(|judged| judged.decision == Decision::Volume && existing.are_supported).collect();
    let written: Vec<&str> = new.iter().map(|judged| judged.path()).chain(existing.paths()).collect();
    new.extend(
        outside()
            .filter(|judged| judged.is_empty_reader() && written.iter().any(|path| judged.overlaps(path))),
    );
    if existing.subpaths == Subpaths::OnAllNodes {
        let all = new.clone();
        new.retain(|inner| {
            !all.iter().any(|outer| outer.path() != inner.path() && outer.contains(inner.path()))
        });
    }
    new
}

/// One for each volume that is new, or whose directory has files on the client.
fn notes(mounts: &[Judged<'_>], existing: &ProjectVolumes, volumes: &ProjectVolumes) -> Vec<Problem> {
    let mut notes = BTreeMap::new();
    for judged in mounts.iter().filter(|judged| judged.decision == Decision::Volume) {
        let Some((root, _)) = volumes.holding(judged.path()) else { continue };
        let volume = volumes.name(root);
        let text = if existing.paths().all(|path| path != root) {
            let place = match judged.circumstances.is_remote {
                true => "on a node and not on this machine",
                false => "there and not in the project's directory",
            };
            format!("{root} becomes volume \"{volume}\", so its files will be {place}")
        } else if judged.circumstances.on_client == OnClient::Directory {
            format!(
                "{root} is volume \"{volume}\", so the files that this machine has there are not deployed"
            )
        } else {
            continue;
        };
        notes.entry(root).or_insert(Problem::new(judged.mount.path.at, text));
    }
    notes.into_values().collect()
}

/// One for each writable directory that stays a bind mount in a stack with backups.
fn warnings(mounts: &[Judged<'_>], volumes: &ProjectVolumes, import: ImportAdvice<'_>) -> Vec<Problem> {
    let mut warnings = BTreeMap::new();
    for judged in mounts.iter().filter(|judged| judged.decision == Decision::Bind && !judged.is_file()) {
        let ProjectMount { path, is_read_only, backup, .. } = judged.mount;
        if is_read_only || backup == PathBackup::Unwanted || is_scratch(&path.target) {
            continue;
        }
        let advice = if volumes.are_supported && path.anchor != Anchor::Home {
            let command = import(&judged.mount, &volumes.name(judged.path()));
            format!(
                "to make it a volume, stop the services that write to it, {command} on that node, and deploy again"
            )
        } else {
            "keep the data in a named volume".to_owned()
        };
        let text = format!("no backup has {}, because it is a directory of its node; {advice}", path.name);
        warnings.entry(judged.path()).or_insert(Problem::new(path.at, text));
    }
    warnings.into_values().collect()
}

/// One for each path and reason, however many services mount it.
fn problems(mounts: &[Judged<'_>], volumes: &ProjectVolumes, import: ImportAdvice<'_>) -> Vec<Problem> {
    let mut found: BTreeMap<(&str, String), (At, Vec<String>)> = BTreeMap::new();
    for judged in mounts {
        let reason = match &judged.decision {
            Decision::Ship | Decision::Bind | Decision::Volume => continue,
            Decision::Reject(reason) => reason.clone(),
            Decision::Displace(data) => format!(
                "would become the new volume \"{}\", but the service now has {data} there; to keep those files, mount them as \
                 before, or copy them into the new volume with `swarmctl volume import`; to do without them, remove the service first",
                volumes.name(judged.path())
            ),
            Decision::Import if volumes.subpaths == Subpaths::OnAllNodes && is_in_import(judged, mounts) => {
                continue;
            }
            Decision::Import => format!(
                "is a writable directory with files, which cannot be shipped to the nodes; add `:ro` if the service only reads them, or \
                 remove the mount if the image has them; to make them the first contents of a volume, {}",
                import(&judged.mount, &volumes.name(judged.path()))
            ),
        };
        let (_, services) =
            found.entry((judged.path(), reason)).or_insert((judged.mount.path.at, Vec::new()));
        services.push(format!("\"{}\"", judged.mount.service.key));
        services.dedup();
    }
    found.into_iter().map(|((path, reason), (at, services))| problem(at, path, &services, &reason)).collect()
}

/// True if the import of an outer directory includes its files.
fn is_in_import(inner: &Judged<'_>, mounts: &[Judged<'_>]) -> bool {
    let mut imports = mounts.iter().filter(|outer| outer.decision == Decision::Import);
    imports.any(|outer| outer.path() != inner.path() && outer.contains(inner.path()))
}

fn problem(at: At, path: &str, services: &[String], reason: &str) -> Problem {
    let noun = if services.len() == 1 { "service" } else { "services" };
    Problem::new(at, format!("the bind mount {path} of {noun} {} {reason}", services.join(", ")))
}
