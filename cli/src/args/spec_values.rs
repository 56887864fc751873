//! Parsers for the values of `service create` and `service update`, in the syntax of Docker's client.

use super::values::{byte_count, label, yes_or_no};
use std::net::IpAddr;
use std::str::FromStr;
use swarm_model::{MAX_PORTS, PublishMode, UnknownValue, duration, typed};
use swarm_spec::{
    DiscreteResource, GenericResource, Mount, MountType, NetworkAttachment, Port, Preference,
    SecretOrConfigTarget, Ulimit,
};

/// The value of one `--publish`, which may be a range.
pub type Ports = Vec<Port>;
/// The words of one command line.
pub type Words = Vec<String>;

/// A secret or config, and its place in the container.
#[derive(Debug, Clone, PartialEq)]
pub struct FileUse {
    /// A name or ID.
    pub source: String,
    /// Its name is empty if none was given.
    pub target: SecretOrConfigTarget,
}

pub fn duration_ns(given: &str) -> Result<u64, String> {
    let parsed = duration::parse(given.trim()).or_else(|| duration::parse_typed(given));
    let ns = parsed.and_then(|duration| i64::try_from(duration.as_nanos()).ok());
    ns.map(i64::unsigned_abs).ok_or_else(|| "expected a duration such as 10s or 1m30s".to_owned())
}

pub fn cpus(given: &str) -> Result<u64, String> {
    swarm_stack::parse_cpus(given.trim()).ok_or_else(|| "expected a number of CPUs, such as 0.5".to_owned())
}

pub fn ratio(given: &str) -> Result<f64, String> {
    let ratio = given.trim().parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio.ok_or_else(|| "expected a number from 0 to 1".to_owned())
}

pub fn keyword<K: FromStr<Err = UnknownValue>>(given: &str) -> Result<K, String> {
    given.parse().map_err(|e: UnknownValue| format!("expected {}", e.expected))
}

/// Like [`keyword`], for the keywords of a spec.
pub fn spec_keyword<K: FromStr<Err = &'static str>>(given: &str) -> Result<K, String> {
    given.parse().map_err(|expected| format!("expected {expected}"))
}

pub fn words(given: &str) -> Result<Words, String> {
    swarm_stack::parse_command(given)
        .map(|split| split.words)
        .ok_or_else(|| "a quote is not closed".to_owned())
}

/// Splits `KEY=VALUE,KEY,"KEY=A,B"` into keys in lower case and their values. A key alone has the value `None`.
fn options(given: &str) -> Result<Vec<(String, Option<String>)>, String> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut is_quoted = false;
    let mut rest = given.chars().peekable();
    while let Some(character) = rest.next() {
        match character {
            '"' if is_quoted && rest.next_if_eq(&'"').is_some() => field.push('"'),
            '"' if is_quoted || field.is_empty() => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(std::mem::take(&mut field)),
            other => field.push(other),
        }
    }
    if is_quoted {
        return Err("a quote is not closed".into());
    }
    fields.push(field);
    Ok(fields.iter().filter(|field| !field.trim().is_empty()).map(|field| option(field)).collect())
}

fn option(field: &str) -> (String, Option<String>) {
    let (key, value) = field.split_once('=').map_or((field, None), |(key, value)| (key, Some(value)));
    (key.trim().to_ascii_lowercase(), value.map(str::to_owned))
}

/// Like [`options`], where every key needs a value.
fn pairs(given: &str) -> Result<Vec<(String, String)>, String> {
    let with_value = |(key, value): (String, Option<String>)| Ok((key.clone(), required(&key, value)?));
    options(given)?.into_iter().map(with_value).collect()
}

fn required(key: &str, value: Option<String>) -> Result<String, String> {
    value.filter(|value| !value.is_empty()).ok_or_else(|| format!("{key:?} requires a value"))
}

fn unknown(key: &str, known: &str) -> String {
    format!("unknown option {key:?}; expected {known}")
}

fn octal(given: &str) -> Result<u32, String> {
    let mode = u32::from_str_radix(given, 8).ok().filter(|mode| *mode <= 0o7777);
    mode.ok_or_else(|| format!("invalid mode {given:?}; expected an octal number such as 0440"))
}

/// `[[IP:]HOST:]CONTAINER[/PROTOCOL]`, or `published=8080,target=80,protocol=udp,mode=host`.
pub fn ports(given: &str) -> Result<Ports, String> {
    if given.contains('=') {
        return long_port(given).map(|port| vec![port]);
    }
    match swarm_stack::parse_short_ports(given) {
        Some(ports) if ports.len() <= MAX_PORTS => Ok(ports),
        Some(_) => Err(format!("a service can publish at most {MAX_PORTS} ports")),
        None if given.ends_with("/https") || given.ends_with("/http") => {
            Err("an HTTP route is a label, as in `--label swarm.route.0=shop.example.com:8000/https`".into())
        }
        None => Err("expected [IP:]HOST:CONTAINER[/udp], or published=HOST,target=CONTAINER".into()),
    }
}

fn long_port(given: &str) -> Result<Port, String> {
    let number = |text: &str| typed::number(text).ok_or_else(|| format!("invalid port {text:?}"));
    let mut port = Port { mode: Some(PublishMode::Ingress), ..Port::showing(&["Protocol"]) };
    for (key, value) in pairs(given)? {
        match key.as_str() {
            "target" => port.target = number(&value)?,
            "published" => port.published = number(&value)?,
            "protocol" => port.protocol = spec_keyword(&value)?,
            "mode" => port.mode = Some(keyword(&value)?),
            _ => return Err(unknown(&key, "published, target, protocol or mode")),
        }
    }
    if port.target == 0 { Err("a port requires `target`, the container's port".into()) } else { Ok(port) }
}

/// `NAME`, or `name=NAME,alias=ALIAS,driver-opt=KEY=VALUE`.
pub fn network(given: &str) -> Result<NetworkAttachment, String> {
    let mut attachment = NetworkAttachment::default();
    for (key, value) in named_pairs("name", given)? {
        match key.as_str() {
            "name" => attachment.target = value,
            "alias" => attachment.aliases.push(value),
            "driver-opt" => attachment.driver_opts.extend([label(&value)?]),
            _ => return Err(unknown(&key, "name, alias or driver-opt")),
        }
    }
    if attachment.target.is_empty() { Err("a network requires `name`".into()) } else { Ok(attachment) }
}

/// Like [`pairs`]. A text without `=` is the value of `key`.
fn named_pairs(key: &str, given: &str) -> Result<Vec<(String, String)>, String> {
    if given.contains('=') { pairs(given) } else { Ok(vec![(key.to_owned(), given.trim().to_owned())]) }
}

/// `NAME`, or `source=NAME,target=PATH,uid=0,gid=0,mode=0444`.
pub fn file_use(given: &str) -> Result<FileUse, String> {
    let mut source = String::new();
    let mode = Some(SecretOrConfigTarget::DEFAULT_MODE);
    let mut target = SecretOrConfigTarget { uid: "0".into(), gid: "0".into(), mode, ..Default::default() };
    for (key, value) in named_pairs("source", given)? {
        match key.as_str() {
            "source" | "src" => source = value,
            "target" => target.name = value,
            "uid" => target.uid = value,
            "gid" => target.gid = value,
            "mode" => target.mode = Some(octal(&value)?),
            _ => return Err(unknown(&key, "source, target, uid, gid or mode")),
        }
    }
    if source.is_empty() { Err("`source` is required".into()) } else { Ok(FileUse { source, target }) }
}

/// `type=volume,source=NAME,target=PATH`, with Docker's further options.
pub fn mount(given: &str) -> Result<Mount, String> {
    if !given.contains('=') {
        return Err("expected options such as type=volume,source=data,target=/data".into());
    }
    let mut mount = Mount { kind: Some(MountType::Volume), ..Mount::default() };
    let options = options(given)?;
    for (key, value) in &options {
        set_mount_option(&mut mount, key, value.clone())?;
    }
    let kind = mount.kind.unwrap_or(MountType::Volume);
    let is_foreign = |key: &&String| key.split_once('-').is_some_and(|(prefix, _)| prefix != kind.as_str());
    if let Some(key) = options.iter().map(|(key, _)| key).find(is_foreign) {
        return Err(format!("{key:?} cannot be used with type={}", kind.as_str()));
    }
    if mount.target.is_empty() {
        return Err("a mount requires `target`, the path in the container".into());
    }
    // A placeholder in braces may expand to the beginning of the path.
    if kind == MountType::Bind && !mount.source.starts_with(['/', '{']) {
        return Err("a bind mount requires `source`, an absolute path on the nodes".into());
    }
    Ok(mount)
}

fn set_mount_option(mount: &mut Mount, key: &str, value: Option<String>) -> Result<(), String> {
    let flag = || value.as_deref().map_or(Ok(true), yes_or_no);
    let text = || required(key, value.clone());
    match key {
        "type" => mount.kind = Some(spec_keyword(&text()?)?),
        "source" | "src" => mount.source = text()?,
        "target" | "dst" | "destination" => mount.target = text()?,
        "readonly" | "ro" => mount.read_only = flag()?,
        "consistency" => mount.consistency = text()?,
        "bind-propagation" => mount.bind.propagation = text()?,
        "bind-nonrecursive" => mount.bind.non_recursive = flag()?,
        "bind-recursive" => match text()?.as_str() {
            "enabled" => {}
            "disabled" => mount.bind.non_recursive = true,
            "writable" => mount.bind.read_only_non_recursive = true,
            "readonly" => mount.bind.read_only_force_recursive = true,
            _ => return Err("expected bind-recursive to be enabled, disabled, writable or readonly".into()),
        },
        "volume-nocopy" => mount.volume.no_copy = flag()?,
        "volume-subpath" => mount.volume.subpath = text()?,
        "volume-label" => mount.volume.labels.extend([label(&text()?)?]),
        "volume-driver" => mount.volume.driver.name = text()?,
        "volume-opt" => mount.volume.driver.options.extend([label(&text()?)?]),
        "image-subpath" => mount.image.subpath = text()?,
        "tmpfs-size" => mount.tmpfs.size_bytes = byte_count(&text()?)?,
        "tmpfs-mode" => mount.tmpfs.mode = octal(&text()?)?,
        _ => {
            return Err(unknown(
                key,
                "type, source, target, readonly, or an option of the type, such as volume-opt",
            ));
        }
    }
    Ok(())
}

/// Converts `NAME:IP` or `NAME=IP` to the spec's form, `IP NAME`.
pub fn extra_host(given: &str) -> Result<String, String> {
    let (name, address) = given.split_once('=').or_else(|| given.split_once(':')).unwrap_or_default();
    let address = address.trim().trim_matches(['[', ']']);
    let is_valid = address == "host-gateway" || address.parse::<IpAddr>().is_ok();
    match name.trim() {
        name if is_valid && !name.is_empty() && !name.contains(char::is_whitespace) => {
            Ok(format!("{address} {name}"))
        }
        _ => Err("expected NAME:IP, such as db:10.0.0.5".into()),
    }
}

pub fn name_server(given: &str) -> Result<String, String> {
    typed::address(given).map(|address| address.to_string())
}

/// `spread=LABEL`.
pub fn preference(given: &str) -> Result<Preference, String> {
    let Some(("spread", label)) = typed::pair(given).filter(|(_, label)| !label.is_empty()) else {
        return Err("expected spread=LABEL, such as spread=node.labels.zone".into());
    };
    let mut preference = Preference::default();
    preference.spread.descriptor = label.to_owned();
    Ok(preference)
}

/// `NAME=SOFT[:HARD]`.
pub fn ulimit(given: &str) -> Result<Ulimit, String> {
    let (name, limits) = label(given)?;
    let (soft, hard) = limits.split_once(':').unwrap_or((&limits, &limits));
    match (soft.parse(), hard.parse()) {
        (Ok(soft), Ok(hard)) => Ok(Ulimit { name, soft, hard, ..Ulimit::showing(&["Soft", "Hard"]) }),
        _ => Err("expected NAME=SOFT[:HARD], such as nofile=1024:4096".into()),
    }
}

/// `KIND=COUNT`.
pub fn generic_resource(given: &str) -> Result<GenericResource, String> {
    let (kind, count) = label(given)?;
    let value = typed::number(&count).ok_or("expected KIND=COUNT, such as gpu=1")?;
    let discrete = Some(DiscreteResource { kind, value, ..DiscreteResource::showing(&["Kind", "Value"]) });
    Ok(GenericResource { discrete, ..GenericResource::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_option_keeps_its_commas() {
        let nfs = mount(r#"src=data,dst=/d,ro,volume-opt=type=nfs,"volume-opt=o=addr=10.0.0.5,rw""#).unwrap();
        assert_eq!(nfs.volume.driver.options["o"], "addr=10.0.0.5,rw");
        assert!(nfs.read_only && nfs.kind == Some(MountType::Volume));
    }

    #[test]
    fn invalid_values_are_rejected_with_the_reason() {
        for (error, reason) in [
            (mount("data:/data").unwrap_err(), "type=volume"),
            (mount("src=data").unwrap_err(), "requires `target`"),
            (mount("src=,dst=/d").unwrap_err(), "requires a value"),
            (mount("dst=/d,readnoly").unwrap_err(), "unknown option"),
            (mount("dst=/d,tmpfs-size=1m").unwrap_err(), "type=volume"),
            (mount("type=bind,src=./a,dst=/d").unwrap_err(), "absolute path"),
            (mount("\"dst=/d").unwrap_err(), "quote"),
            (ports("published=80").unwrap_err(), "requires `target`"),
            (ports("target=70000").unwrap_err(), "invalid port"),
            (ports("1-60000:1-60000").unwrap_err(), "at most"),
            (ports("shop.example.com:80/https").unwrap_err(), "--label"),
            (network("alias=db").unwrap_err(), "requires `name`"),
            (file_use("src=a,mode=999").unwrap_err(), "octal"),
            (extra_host("db:name").unwrap_err(), "NAME:IP"),
            (duration_ns("10").unwrap_err(), "duration"),
        ] {
            assert!(error.contains(reason), "{error}");
        }
    }
}
