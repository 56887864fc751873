//! Translates builds into one definition for `docker buildx bake`.

use super::{Build, BuildContext, BuildSecret, StagePlatform};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The attributes that some releases of buildx lack. Bake silently ignores an attribute that it does not know.
const RECENT_ATTRIBUTES: [&str; 5] = ["entitlements", "extra-hosts", "network", "shm-size", "ulimits"];
/// Bake builds this group if its command line names no target.
const GROUP: &str = "default";
/// Managers reject zstd, in which a base image or the build cache may hold a layer. No container starts from the image here, so the
/// containerd image store need not unpack it. It does so anyway before Docker 29.
const LOADED: &str = "type=docker,compression=gzip,force-compression=true,unpack=false";
/// Includes the earlier stages. Some registries reject the index that BuildKit wrote by default before 0.21.
const CACHE_EXPORT: &str = "mode=max,image-manifest=true,oci-mediatypes=true";
/// An image's history has the time of each step. A cache keeps one time for equal layers, such as empty ones, so a fully cached build
/// would give a new image. This date replaces those times. It is 2 January 1980, because ZIP files cannot hold an earlier year.
const FIXED_EPOCH: &str = "315619200";
/// Bake first tries a piped definition as a Compose file, and warns that each `$NAME` in it becomes empty, which is untrue. These keys
/// are comments in HCL's JSON, and YAML rejects the duplicate.
const NOT_YAML: &str = r#""//":"","//":"""#;

type Attributes = Map<String, Value>;

#[derive(Default)]
pub struct Bake {
    /// By name. No two are equal.
    targets: BTreeMap<String, Attributes>,
    /// The target for each build and platform.
    names: BTreeMap<(String, String), String>,
    /// The tags of the targets that are loaded into the engine. The others are only bases.
    tags: BTreeMap<String, String>,
    /// The name of the environment variable for each secret value.
    variables: BTreeMap<String, String>,
    allowed: BTreeSet<String>,
    /// The platforms whose programs the builder must execute, each with the key of such a build.
    executed: BTreeMap<String, String>,
}

impl Bake {
    /// Adds the build with this key, and its bases. Returns the name of its target, which identical builds share. The target's tag begins
    /// with `tag_prefix`.
    pub fn add(
        &mut self,
        builds: &BTreeMap<String, Build>,
        key: &str,
        platform: &str,
        tag_prefix: &str,
    ) -> String {
        let name = self.target(builds, key, platform);
        let tag = format!("{tag_prefix}-{}", self.tags.len());
        self.tags.entry(name.clone()).or_insert(tag);
        name
    }

    /// Gives each target that has been added a cache in a registry, named `PREFIX-TARGET`. With one name, they would overwrite each other.
    pub fn add_caches(&mut self, prefix: &str, is_written: bool) {
        for (name, target) in &mut self.targets {
            let from = format!("type=registry,ref={prefix}-{name}");
            let to = is_written.then(|| ("cache-to", format!("{from},{CACHE_EXPORT}")));
            for (attribute, cache) in to.into_iter().chain([("cache-from", from)]) {
                if let Value::Array(caches) = target.entry(attribute).or_insert(json!([])) {
                    caches.push(cache.into());
                }
            }
            if let Value::Object(args) = target.entry("args").or_insert(json!({})) {
                args.entry("SOURCE_DATE_EPOCH").or_insert(FIXED_EPOCH.into());
            }
        }
    }

    /// By the names of their targets.
    pub fn tags(&self) -> &BTreeMap<String, String> {
        &self.tags
    }

    /// The values for `--allow`: the paths and privileges that the stack files name.
    pub fn allowed(&self) -> impl Iterator<Item = &String> {
        self.allowed.iter()
    }

    /// The platforms whose programs the builder must execute, each with the key of a build that does so.
    pub fn executed_platforms(&self) -> &BTreeMap<String, String> {
        &self.executed
    }

    /// The environment variables from which bake reads secrets.
    pub fn environment(&self) -> impl Iterator<Item = (&String, &String)> {
        self.variables.iter().map(|(value, name)| (name, value))
    }

    /// The attributes in use that an old buildx would ignore.
    pub fn recent_attributes(&self) -> Vec<&'static str> {
        let is_used = |name: &&str| self.targets.values().any(|target| target.contains_key(*name));
        RECENT_ATTRIBUTES.into_iter().filter(is_used).collect()
    }

    /// The definition as JSON. It contains no secrets.
    pub fn definition(&self) -> String {
        let mut targets = self.targets.clone();
        for (name, target) in &mut targets {
            let tag = self.tags.get(name);
            let output = if tag.is_some() { LOADED } else { "type=cacheonly" };
            target.insert("output".to_owned(), json!([output]));
            target.extend(tag.map(|tag| ("tags".to_owned(), json!([tag]))));
        }
        let loaded = Vec::from_iter(self.tags.keys());
        let groups = json!({ GROUP: { "targets": loaded } });
        let text = format!(r#"{{{NOT_YAML},"group":{groups},"target":{}}}"#, json!(targets));
        // Bake reads every string and key as a template. In JSON, these pairs can occur only inside strings.
        text.replace("${", "$${").replace("%{", "%%{")
    }

    /// The reader has limited the depth of the recursion.
    fn target(&mut self, builds: &BTreeMap<String, Build>, key: &str, platform: &str) -> String {
        let id = (key.to_owned(), platform.to_owned());
        if let Some(name) = self.names.get(&id) {
            return name.clone();
        }
        let build = builds.get(key).cloned().unwrap_or_default();
        let mut contexts = BTreeMap::new();
        for (name, context) in &build.additional_contexts {
            let value = match context {
                BuildContext::Location(location) => location.clone(),
                BuildContext::Service(base) => format!("target:{}", self.target(builds, base, platform)),
            };
            contexts.insert(name.as_str(), value);
        }
        let secrets: Vec<String> = build.secrets.iter().map(|(id, secret)| self.secret(id, secret)).collect();
        let attributes = attributes(&build, platform, &contexts, &secrets);
        self.allowed.extend(privileges(&build));
        for stage in &build.executed_platforms {
            let executed = match stage {
                StagePlatform::Target => platform,
                StagePlatform::Named(name) => name,
            };
            self.executed.insert(executed.to_owned(), key.to_owned());
        }
        let same = self.targets.iter().find(|(_, other)| **other == attributes);
        let name = same.map_or_else(|| self.unused_name(key), |(name, _)| name.clone());
        self.targets.insert(name.clone(), attributes);
        self.names.insert(id, name.clone());
        name
    }

    fn unused_name(&self, key: &str) -> String {
        let mut name = key.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
        while name.is_empty() || name == GROUP || self.targets.contains_key(&name) {
            name.push('_');
        }
        name
    }

    fn secret(&mut self, id: &str, secret: &BuildSecret) -> String {
        let source = match secret {
            BuildSecret::File(path) => format!("src={path}"),
            BuildSecret::Value(value) => {
                let unused = format!("SWARMCTL_BUILD_SECRET_{}", self.variables.len());
                format!("env={}", self.variables.entry(value.clone()).or_insert(unused))
            }
        };
        // Bake reads this as a line of CSV.
        [format!("id={id}"), source].map(|field| format!("\"{}\"", field.replace('"', "\"\""))).join(",")
    }
}

fn attributes(
    build: &Build,
    platform: &str,
    contexts: &BTreeMap<&str, String>,
    secrets: &[String],
) -> Attributes {
    let ssh =
        build.ssh.iter().map(|(id, path)| path.as_ref().map_or(id.clone(), |path| format!("{id}={path}")));
    let hosts = build.extra_hosts.iter().map(|(name, addresses)| (name, addresses.join(",")));
    let default_dockerfile = build.dockerfile_inline.is_none().then_some("Dockerfile");
    let all = [
        ("context", json!(build.context)),
        ("contexts", json!(contexts)),
        ("dockerfile", json!(build.dockerfile.as_deref().or(default_dockerfile))),
        ("dockerfile-inline", json!(build.dockerfile_inline)),
        ("target", json!(build.target)),
        ("platforms", json!([platform])),
        ("args", json!(build.args)),
        ("labels", json!(build.labels)),
        ("secret", json!(secrets)),
        ("ssh", json!(Vec::from_iter(ssh))),
        ("cache-from", json!(build.cache_from)),
        ("cache-to", json!(build.cache_to)),
        ("no-cache", json!(build.no_cache)),
        ("no-cache-filter", json!(build.no_cache_filter)),
        ("pull", json!(build.pull)),
        ("network", json!(build.network)),
        ("extra-hosts", json!(BTreeMap::from_iter(hosts))),
        ("shm-size", json!(build.shm_size.map(|bytes| bytes.to_string()))),
        ("ulimits", json!(build.ulimits)),
        ("entitlements", json!(build.entitlements)),
    ];
    all.into_iter().filter(|(_, value)| is_set(value)).map(|(name, value)| (name.to_owned(), value)).collect()
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(entries) => !entries.is_empty(),
        _ => true,
    }
}

/// Bake needs `--allow` for entitlements, for the SSH agent, and for paths outside its working directory.
fn privileges(build: &Build) -> Vec<String> {
    let mut read = vec![build.context.clone()];
    read.extend(build.dockerfile_path().filter(|_| build.dockerfile.is_some()));
    for context in build.additional_contexts.values() {
        if let BuildContext::Location(location) = context {
            read.push(location.clone());
        }
    }
    for secret in build.secrets.values() {
        if let BuildSecret::File(path) = secret {
            read.push(path.clone());
        }
    }
    read.extend(build.ssh.values().flatten().cloned());
    // The others are URLs.
    read.retain(|location| location.starts_with('/'));
    read.extend(cache_paths(&build.cache_from, "src="));
    let mut allowed: Vec<String> = read.iter().map(|path| format!("fs.read={path}")).collect();
    allowed.extend(cache_paths(&build.cache_to, "dest=").iter().map(|path| format!("fs.write={path}")));
    // Bake adds the agent by itself for a Git context over SSH.
    let is_cloned_over_ssh = ["git@", "ssh://"].iter().any(|prefix| build.context.starts_with(prefix));
    allowed.extend((is_cloned_over_ssh || build.ssh.values().any(Option::is_none)).then(|| "ssh".to_owned()));
    allowed.extend(build.entitlements.iter().cloned());
    allowed
}

/// The directories in entries such as `type=local,src=cache`.
fn cache_paths(caches: &[String], prefix: &str) -> Vec<String> {
    let fields = caches.iter().flat_map(|cache| cache.split(','));
    fields.filter_map(|field| field.strip_prefix(prefix)).map(String::from).collect()
}
