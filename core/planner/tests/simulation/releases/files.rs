//! The stack's files, and their random edits.
//!
//! `web` and `worker` share an image and need `db`. `web` has a hook, and `worker` may have one. `job` follows `web`. The proxy has a
//! port, and is renamed at times. `agent` comes and goes.

use crate::app::{App, Behavior, Data, Kind};
use crate::world::World;
use swarm_model::StoredSpec;
use swarm_services::read_service;

pub const DB: &str = "shop_db";
pub const WEB: &str = "shop_web";
pub const WORKER: &str = "shop_worker";
pub const JOB: &str = "shop_job";
pub const PROXIES: [&str; 2] = ["shop_proxy", "shop_gateway"];
const AGENT: &str = "shop_agent";

/// Dependencies come first.
pub type Files = Vec<App>;

pub fn is_in_group(app: &App) -> bool {
    app.name == WEB || app.name == WORKER
}

impl World {
    pub(super) fn new_tag(&mut self) -> u64 {
        self.releases.last_tag += 1;
        self.releases.last_tag
    }

    fn new_app(&mut self, name: &str, kind: Kind) -> App {
        let has_hook = name == WEB || (kind == Kind::Web && self.percent(40));
        App {
            kind,
            name: name.into(),
            behavior: App::good_behavior(kind),
            tag: self.releases.last_tag,
            replicas: if kind == Kind::Web { self.pick(&[1, 2, 2]) } else { 1 },
            data: Data::choices(kind)[0],
            constraint: None,
            max_per_node: 0,
            reserved_gib: 0,
            has_network: false,
            order: if kind == Kind::Web { self.pick(&[None, Some("start-first")]) } else { None },
            parallelism: 1,
            failure_action: self.pick(&["pause", "rollback", "rollback", "continue"]),
            has_host_port: PROXIES.contains(&name),
            steps: Vec::from_iter(has_hook.then_some(Behavior::Finishes)),
            canaries: u32::from(kind == Kind::Web && self.percent(45)),
            is_plain_site: false,
        }
    }

    pub(super) fn write_files(&mut self) {
        let services = [
            (DB, Kind::Database),
            (WEB, Kind::Web),
            (WORKER, Kind::Web),
            (JOB, Kind::Job),
            (PROXIES[0], Kind::Web),
        ];
        self.releases.files = services.map(|(name, kind)| self.new_app(name, kind)).into();
    }

    pub(super) fn edit_files(&mut self) {
        let tag = self.new_tag();
        let has_new_code = self.percent(70);
        let mut files = self.releases.files.clone();
        for app in &mut files {
            let is_bad = app.behavior != App::good_behavior(app.kind);
            let is_edited =
                if is_in_group(app) { has_new_code } else { self.percent(if is_bad { 80 } else { 30 }) };
            if is_edited {
                self.edit(app, tag);
            }
        }
        if self.percent(40) && files.pop_if(|app| app.name == AGENT).is_none() {
            files.push(self.new_app(AGENT, Kind::Agent));
        }
        self.releases.files = files;
    }

    fn edit(&mut self, app: &mut App, tag: u64) {
        // A job that serves never ends, and neither does its release.
        let bad: &[_] =
            if app.kind == Kind::Job { &[Behavior::Crashes, Behavior::Missing] } else { &Behavior::BAD };
        app.tag = tag;
        app.behavior = if self.percent(15) { self.pick(bad) } else { App::good_behavior(app.kind) };
        if !app.steps.is_empty() {
            app.steps = if self.percent(50) { self.random_steps() } else { vec![Behavior::Finishes] };
        }
        if app.has_host_port {
            app.name = self.pick(&PROXIES).into();
        }
    }

    pub(super) fn spec_of(&mut self, app: &App) -> StoredSpec {
        self.releases.versions.insert((app.name.clone(), app.image()), app.clone());
        let name = app.name.parse().unwrap();
        let previous = self.state.service_named(&name).map(|service| &*service.spec);
        read_service(&app.document(), None, &name, previous, &|_| None).unwrap().spec
    }
}
