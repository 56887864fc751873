//! A cluster in which an admin has deployed the stacks `shop` and `shop_a`, and `shop` has a deployer.

use crate::StackScope;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use serde_json::{Value, json};
use swarm_model::*;
use swarm_services::{FoundNetwork, read_service};
use swarm_state::*;

pub fn id<K>(name: &str) -> Id<K> {
    format!("{:x<25}", name.replace('_', "0")).parse().unwrap()
}

/// A service of the stack on the network `proxy`. `changes` is merged into its document.
pub fn service(stack: &str, name: &str, changes: &Value) -> Value {
    fn merge(into: &mut Value, from: &Value) {
        match from.as_object() {
            Some(fields) => fields.iter().for_each(|(key, value)| merge(&mut into[key], value)),
            None => *into = from.clone(),
        }
    }
    let task = json!({ "ContainerSpec": { "Image": "app" }, "Networks": [{ "Target": "proxy", "Aliases": [name] }] });
    let mut document =
        json!({ "Name": format!("{stack}_{name}"), "Labels": { STACK_LABEL: stack }, "TaskTemplate": task });
    merge(&mut document, changes);
    document
}

pub fn container(key: &str, value: Value) -> Value {
    json!({ "TaskTemplate": { "ContainerSpec": { key: value } } })
}

pub fn with_volume(stack: &str, name: &str) -> Value {
    let options = json!({ "Labels": { STACK_LABEL: stack } });
    container(
        "Mounts",
        json!([{ "Type": "volume", "Source": name, "Target": "/data", "VolumeOptions": options }]),
    )
}

pub fn with_secret(name: &str) -> Value {
    let secret: SecretOrConfigId = id(name);
    container("Secrets", json!([{ "SecretID": secret, "SecretName": "shop_key", "File": { "Name": "key" } }]))
}

fn read(document: &Value, previous: Option<&StoredSpec>) -> StoredSpec {
    let find = |name: &str| match swarm_services::is_built_in_network(name) {
        true => Some(FoundNetwork::BuiltIn),
        false => Some(FoundNetwork::Overlay(id(name))),
    };
    read_service(&document.to_string(), None, &"unnamed".parse().unwrap(), previous, &find).unwrap().spec
}

pub fn create(document: &Value) -> Command {
    let spec = read(document, None);
    Command::CreateService(Box::new(CreateService {
        id: id(spec.name.as_str()),
        spec,
        release: Default::default(),
    }))
}

pub fn change(name: &str, change: ServiceChange) -> Command {
    Command::UpdateService(Box::new(UpdateService {
        service: id(name),
        change,
        if_revision: None,
        same_container: Vec::new(),
        is_redeploy: false,
        release: Default::default(),
    }))
}

pub fn network(stack: &str, name: &str) -> CreateNetwork {
    let labels = [(STACK_LABEL.into(), stack.into())].into();
    let spec = NetworkSpec { labels, ..NetworkSpec::new(name.parse().unwrap(), Driver::Overlay) };
    CreateNetwork { id: id(name), spec, avoid: Vec::new(), is_ingress: false }
}

fn secret_document(stack: &str, name: &str) -> Arc<str> {
    json!({ "Name": name, "Labels": { STACK_LABEL: stack } }).to_string().into()
}

pub fn create_secret(stack: &str, name: &str) -> Command {
    Command::CreateFile(CreateFile {
        id: id(name),
        kind: SecretOrConfigKind::Secret,
        name: name.into(),
        document: secret_document(stack, name),
        data: Arc::new(SecretOrConfigData("first".into())),
        is_template: false,
    })
}

pub fn update_secret(stack: &str, name: &str, data: &str) -> Command {
    Command::UpdateFile(UpdateFile {
        file: id(name),
        document: secret_document(stack, name),
        data: Some(Arc::new(SecretOrConfigData(data.into()))),
        if_revision: None,
        deferred: Vec::new(),
    })
}

pub struct TestCluster {
    pub state: State,
}

impl TestCluster {
    /// The stacks are older than the feature level that records their owners.
    pub fn new() -> Self {
        let mut cluster = Self { state: State::default() };
        cluster.admin(creation());
        cluster.admin(Command::CreateNetwork(network("edge", "proxy")));
        for stack in ["shop", "shop_a"] {
            cluster.admin(Command::CreateNetwork(network(stack, &format!("{stack}_back"))));
            cluster.admin(create_secret(stack, &format!("{stack}_key")));
            cluster.admin(create(&service(stack, "web", &with_volume(stack, &format!("{stack}_data1")))));
        }
        assert!(
            cluster.state.services().all(|service| service.stack.is_none()),
            "older managers would disagree"
        );
        cluster.admin(Command::SetFeatureLevel { level: DEPLOYER_LEVEL, leader_records: None });
        let grants = Grants {
            stack: "shop".into(),
            exec: true,
            networks: ["proxy".parse().unwrap()].into(),
            ports: ["8080-8081".parse().unwrap()].into(),
            volumes: ["media".into()].into(),
            hosts: ["*.shop.test".parse().unwrap()].into(),
        };
        cluster.admin(Command::CreateUser(CreateUser {
            user: id("ci"),
            name: "ci".into(),
            role: UserRole::Deployer,
            expires_ms: u64::MAX,
            grants: Some(Arc::new(grants)),
        }));
        cluster
    }

    pub fn scope(&self) -> StackScope {
        StackScope::of(self.state.user(&id("ci")).unwrap())
    }

    pub fn apply(&mut self, request: Option<RequestId>, command: Command) -> Result<(), Refusal> {
        let index = self.state.revision() + 1;
        match apply(&mut self.state, index, &Entry { request, now_ms: index, command }).reply {
            Reply::Refused(refusal) => Err(refusal),
            _ => Ok(()),
        }
    }

    #[track_caller]
    pub fn admin(&mut self, command: Command) {
        self.apply(None, StackScope::Cluster.admit(&self.state, command).unwrap()).unwrap();
    }

    pub fn deployer(&mut self, command: Command) -> Result<(), Refusal> {
        let scope = self.scope();
        self.apply(None, scope.admit(&self.state, command)?)
            .map_err(|refusal| scope.redact(&self.state, refusal))
    }

    #[track_caller]
    pub fn assert_denied(&self, command: Command, reason: &str) {
        let refusal = self.scope().admit(&self.state, command).expect_err(reason);
        assert!(
            refusal.kind() == RefusalKind::Denied && refusal.to_string().contains(reason),
            "{reason}: {refusal}"
        );
    }

    pub fn web(&self) -> &Service {
        self.state.service(&id("shop_web")).unwrap()
    }

    pub fn update_web(&self, changes: &Value) -> Command {
        change(
            "shop_web",
            ServiceChange::To(Box::new(read(&service("shop", "web", changes), Some(&self.web().spec)))),
        )
    }

    pub fn mark_web_stable(&mut self) {
        let (service, version) = (self.web().id, self.web().version);
        self.admin(Command::JudgeVersion(JudgeVersion {
            service,
            version,
            verdict: Verdict::Good,
            cause: None,
            if_revision: None,
        }));
    }
}

fn creation() -> Command {
    let addr = [192, 0, 2, 1].into();
    Command::CreateCluster(Box::new(CreateCluster {
        cluster: id("cluster"),
        settings: ClusterSettings::with_defaults(
            vec!["10.0.0.0/8".parse().unwrap()],
            "fd00::/48".parse().unwrap(),
        ),
        join_secrets: JoinSecrets { worker: String::new(), manager: String::new() },
        root_ca_cert: String::new(),
        root_ca_key: String::new(),
        first: AdmitNode {
            node: id("h1"),
            hostname: "h1".into(),
            role: Role::Manager,
            availability: Availability::Active,
            labels: Labels::new(),
            addr,
            data_path_addr: addr,
            version: String::new(),
            features: FEATURE_LEVEL,
        },
        manager: ManagerInfo { raft_id: 1, addr: (addr, 2377).into(), member: MemberState::Voter },
        ingress: id("ingress"),
        avoid: Vec::new(),
        feature_level: DEPLOYER_LEVEL - 1,
    }))
}
