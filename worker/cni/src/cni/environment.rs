//! Reads the environment variables of a CNI call.

use super::OWNER_PREFIX;
use super::error::{CniError, Code};
use crate::container::Container;
use std::collections::BTreeMap;
use swarm_model::typed::yes_or_no;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Environment {
    pub container_id: String,
    /// Path of the network namespace. May be empty for DEL.
    pub netns: String,
    pub ifname: String,
    args: String,
}

/// The keys and values of `CNI_ARGS`.
pub type Args = BTreeMap<String, String>;

/// The supported keys, apart from those of Kubernetes.
const KNOWN: [&str; 5] = ["IP", "MAC", "NAME", "ALIASES", "IgnoreUnknown"];
const KUBERNETES: &str = "K8S_";

impl Environment {
    pub fn read() -> Result<Self, CniError> {
        let needs_netns = false;
        Self::from(|name| std::env::var(name).unwrap_or_default(), needs_netns)
    }

    /// Like `read`, for commands that need the container's network namespace.
    pub fn read_with_netns() -> Result<Self, CniError> {
        let needs_netns = true;
        Self::from(|name| std::env::var(name).unwrap_or_default(), needs_netns)
    }

    fn from(variable: impl Fn(&str) -> String, needs_netns: bool) -> Result<Self, CniError> {
        let environment = Self {
            container_id: variable("CNI_CONTAINERID"),
            netns: variable("CNI_NETNS"),
            ifname: variable("CNI_IFNAME"),
            args: variable("CNI_ARGS"),
        };
        let is_id_character = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
        let is_id =
            |id: &str| id.starts_with(|c: char| c.is_ascii_alphanumeric()) && id.chars().all(is_id_character);
        let mut invalid = Vec::new();
        if !is_id(&environment.container_id) {
            invalid.push("CNI_CONTAINERID");
        }
        if environment.ifname.is_empty() {
            invalid.push("CNI_IFNAME");
        }
        if needs_netns && environment.netns.is_empty() {
            invalid.push("CNI_NETNS");
        }
        match invalid.as_slice() {
            [] => Ok(environment),
            names => Err(CniError::new(
                Code::Environment,
                format!("missing or invalid environment variables: {}", names.join(", ")),
            )),
        }
    }

    pub fn args(&self) -> Result<Args, CniError> {
        let invalid_args =
            |message: String| CniError::new(Code::Environment, format!("invalid CNI_ARGS: {message}"));
        let mut args = Args::new();
        for pair in self.args.split(';').filter(|pair| !pair.is_empty()) {
            let (key, value) =
                pair.split_once('=').ok_or_else(|| invalid_args(format!("{pair:?} is not KEY=VALUE")))?;
            args.insert(key.to_owned(), value.to_owned());
        }
        let ignores_unknown = args.get("IgnoreUnknown").is_some_and(|value| yes_or_no(value) == Some(true));
        let is_known = |key: &str| KNOWN.contains(&key) || key.starts_with(KUBERNETES);
        match args.keys().find(|key| !is_known(key)) {
            Some(unknown) if !ignores_unknown => Err(invalid_args(format!(
                "unknown key \"{unknown}\"; use `IP`, `MAC`, `NAME` or `ALIASES`, or add `IgnoreUnknown=1`"
            ))),
            _ => Ok(args),
        }
    }

    pub fn container(&self, args: &Args) -> Container {
        let arg = |key: &str| args.get(key).map(String::as_str).filter(|value| !value.is_empty());
        let (name, namespace) = match arg("NAME") {
            Some(name) => (Some(name), None),
            None => (arg("K8S_POD_NAME"), arg("K8S_POD_NAMESPACE")),
        };
        Container::new(OWNER_PREFIX, &self.container_id, name, namespace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(args: &str) -> Environment {
        let variable = |name: &str| match name {
            "CNI_CONTAINERID" => "c1".to_owned(),
            "CNI_IFNAME" => "eth0".to_owned(),
            "CNI_ARGS" => args.to_owned(),
            _ => String::new(),
        };
        Environment::from(variable, false).unwrap()
    }

    #[test]
    fn missing_variables_are_named_in_the_error() {
        let error = Environment::from(|_| String::new(), true).unwrap_err();
        assert_eq!(error.code, Code::Environment);
        for name in ["CNI_CONTAINERID", "CNI_IFNAME", "CNI_NETNS"] {
            assert!(error.message.contains(name), "{}", error.message);
        }
        assert!(Environment::from(|_| "../x".into(), true).unwrap_err().message.contains("CNI_CONTAINERID"));
    }

    #[test]
    fn name_argument_wins_over_the_pod_name() {
        let name = |args: &str| {
            let environment = environment(args);
            environment.container(&environment.args().unwrap()).name
        };
        assert_eq!(name("IgnoreUnknown=1;K8S_POD_NAME=alpine1"), "alpine1");
        assert_eq!(name("K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web-0;NAME=db"), "db");
        assert_eq!(name("K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web-0"), "web-0-shop");
        assert_eq!(name(""), "c1");
    }

    #[test]
    fn unknown_argument_is_rejected_unless_ignored() {
        assert!(environment("IPS=10.0.0.1").args().unwrap_err().message.contains("IPS"));
        assert!(environment("IPS=10.0.0.1;IgnoreUnknown=1").args().is_ok());
        assert!(environment("IP").args().is_err());
    }
}
