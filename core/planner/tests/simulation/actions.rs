//! Generates random operator actions and faults, and the repairs after which the cluster must converge.

use crate::app::{App, Behavior, Data, KINDS, Kind};
use crate::world::{Checked, HOSTS, World};
use swarm_model::*;
use swarm_services::{FoundNetwork, is_same_container, read_service};
use swarm_state::*;

const CONSTRAINTS: [Option<&str>; 6] = [
    None,
    None,
    Some("node.labels.zone==a"),
    Some("node.labels.zone==b"),
    Some("node.hostname!=h0"),
    Some("node.labels.tpyo==x"),
];

impl World {
    pub fn random_step(&mut self) -> Checked {
        self.now_ms += if self.percent(1) { 70_000 } else { self.pick(&[50, 300, 1_000]) };
        if self.percent(15) {
            self.random_action()?;
        }
        if self.state.has_slots() && self.percent(5) {
            self.rebalance_all()?;
        }
        if self.state.has_slots() && self.percent(4) {
            self.random_data_action()?;
        }
        if !self.has_releases() && self.percent(6) {
            self.random_gate_action()?;
        }
        if self.state.has_slots() {
            self.pause_and_resume_hosts()?;
        }
        let is_new_leader = self.percent(2);
        if is_new_leader {
            self.note("new leader".into());
            self.schedules.clear();
        }
        self.lead(is_new_leader && self.state.has_slots())?;
        if self.has_releases() {
            self.lead_release_with_faults(is_new_leader)?;
        }
        // A host may be slower than the leader.
        (0..HOSTS).try_for_each(|number| if self.percent(80) { self.work(number) } else { Ok(()) })
    }

    fn random_action(&mut self) -> Checked {
        let (kind, host) = (self.pick(&KINDS), self.below(HOSTS));
        let deployed = self.apps.iter().find(|(_, app)| app.kind == kind).map(|(id, app)| (*id, app.clone()));
        match (self.below(100), deployed) {
            (0..60, _) if self.has_releases() => self.random_release_action(),
            (0..60, None) => self.create(kind),
            (0..60, Some((id, app))) => self.change(id, app),
            (60..72, _) => {
                let availability = self.pick(&[
                    Availability::Active,
                    Availability::Active,
                    Availability::Pause,
                    Availability::Drain,
                ]);
                self.set_availability(host, availability)
            }
            // Without records, the scheduler cannot keep its promises through the faults below.
            (72..85, _) if !self.state.has_slots() => self.raise_level(),
            _ if !self.state.has_slots() => Ok(()),
            (72..95, _) => self.disturb(host),
            _ => {
                self.wall_offset_ms = self.pick(&[-3_600_000, 0, 3_600_000]);
                self.drain_ledger.note_clock_jump();
                self.note(format!("the wall clock is off by {} ms", self.wall_offset_ms));
                Ok(())
            }
        }
    }

    fn random_data_action(&mut self) -> Checked {
        let host = self.below(HOSTS);
        match self.below(100) {
            0..45 => self.lose_volume(host),
            45..75 => self.resolve_missing_volumes()?,
            _ => self.replace_removed_holder(host)?,
        }
        Ok(())
    }

    pub fn raise_level(&mut self) -> Checked {
        self.note("level raised".into());
        self.seen.insert("level raised".into());
        self.ask(Command::SetFeatureLevel { level: FEATURE_LEVEL, leader_records: None }).map(drop)
    }

    fn create(&mut self, kind: Kind) -> Checked {
        let has_gates = kind != Kind::Job && self.state.feature_level() >= RELEASES_LEVEL && self.percent(50);
        let app = App {
            kind,
            // The next database may have another name, and the same volume.
            name: format!("{kind:?}{}", self.below(2)).to_lowercase(),
            behavior: if kind == Kind::Limited {
                self.pick(&Behavior::BAD)
            } else if kind == Kind::Web && self.percent(40) {
                Behavior::CrashesOnSomeHosts
            } else {
                App::good_behavior(kind)
            },
            tag: self.now_ms,
            replicas: if kind == Kind::Database { 1 } else { self.pick(&[1, 2, 3, 5]) },
            data: self.pick(Data::choices(kind)),
            constraint: None,
            max_per_node: if kind == Kind::Web { self.pick(&[0, 0, 1, 2]) } else { 0 },
            reserved_gib: self.pick(&[0, 0, 1]),
            has_network: self.percent(50),
            order: self.pick(&[None, Some("stop-first"), Some("start-first")]),
            parallelism: self.pick(&[1, 1, 2]),
            failure_action: self.pick(&["pause", "rollback", "continue"]),
            has_host_port: has_gates && self.percent(25),
            steps: if has_gates && self.percent(70) { self.random_steps() } else { Vec::new() },
            canaries: if has_gates && kind != Kind::Database { self.pick(&[0, 1, 1, 2]) } else { 0 },
            is_plain_site: false,
        };
        let may_be_plain =
            matches!(kind, Kind::Web | Kind::Agent) && self.state.feature_level() >= SAFE_DEFAULTS_LEVEL;
        let app = if may_be_plain && self.percent(50) { self.plain_site(app) } else { app };
        let id = self.id();
        self.note_deploy(id, &app, false);
        let create = CreateService { id, spec: self.read(id, app), release: ReleasePart::default() };
        self.ask(Command::CreateService(Box::new(create))).map(drop)
    }

    fn plain_site(&mut self, app: App) -> App {
        let data = if self.percent(70) { Data::None } else { app.data };
        App { data, ..app.into_plain_site() }
    }

    fn read(&mut self, id: ServiceId, app: App) -> StoredSpec {
        self.note(format!("deploy {app:?}"));
        let network =
            |name: &str| Some(FoundNetwork::Overlay(self.state.network_named(&name.parse().ok()?)?.id));
        let previous = self.state.service(&id).map(|service| &*service.spec);
        let spec =
            read_service(&app.document(), None, &app.name.parse().unwrap(), previous, &network).unwrap().spec;
        let container = |app: &App| (app.behavior, app.tag, app.data, app.reserved_gib, app.has_network);
        // Below `SLOTS_LEVEL`, every change runs a job again.
        if self.apps.insert(id, app.clone()).is_some_and(|old| container(&old) != container(&app))
            || !self.state.has_slots()
        {
            self.ledger.note_new_container(id);
        }
        spec
    }

    fn change(&mut self, id: ServiceId, mut app: App) -> Checked {
        let (has_slots, old) = (self.state.has_slots(), app.clone());
        match self.below(100) {
            0..3 if has_slots => app.data = self.pick(Data::choices(app.kind)),
            0..20 => (app.behavior, app.tag) = (App::good_behavior(app.kind), self.now_ms),
            20..45 => (app.behavior, app.tag) = (self.pick(&Behavior::BAD), self.now_ms),
            45..60 if has_slots => app.constraint = self.pick(&CONSTRAINTS),
            60..65 if has_slots => app.reserved_gib = self.pick(&[0, 1, 2, 100]),
            65..82 => {
                app.replicas = if app.kind == Kind::Database {
                    self.pick(&[0, 1, 1])
                } else {
                    self.pick(&[0, 1, 2, 4, 7])
                }
            }
            82..90 if app.kind != Kind::Job => {
                self.note(format!("roll {} back", app.name));
                return self.update(id, ServiceChange::Back, false);
            }
            90..100 if has_slots => {
                self.note(format!("remove {}", app.name));
                self.apps.remove(&id);
                self.schedules.remove(&id);
                self.ask(Command::RemoveService { service: id })?;
                return if self.percent(70) { self.create(app.kind) } else { Ok(()) };
            }
            _ => return Ok(()),
        }
        if app.tag != old.tag && app.kind == Kind::Web && self.percent(20) {
            app.replicas = app.replicas.div_ceil(2);
        }
        // The checks of the gates tell containers apart by their tags.
        if app.has_gates() && (app.data, app.reserved_gib) != (old.data, old.reserved_gib) {
            app.tag = self.now_ms;
        }
        if app.tag != old.tag && !app.steps.is_empty() {
            app.steps = self.random_steps();
        }
        self.deploy(id, app, false)
    }

    pub fn deploy(&mut self, id: ServiceId, app: App, is_redeploy: bool) -> Checked {
        self.note_deploy(id, &app, is_redeploy);
        let spec = self.read(id, app);
        self.update(id, ServiceChange::To(Box::new(spec)), is_redeploy)
    }

    pub fn update(&mut self, service: ServiceId, change: ServiceChange, is_redeploy: bool) -> Checked {
        let versions = self.state.service(&service).unwrap().versions();
        let same_container = versions
            .filter(|(_, known)| matches!(&change, ServiceChange::To(spec) if is_same_container(known, spec)))
            .map(|(version, _)| version)
            .collect();
        self.ask(Command::UpdateService(Box::new(UpdateService {
            service,
            change,
            if_revision: None,
            same_container,
            is_redeploy,
            release: ReleasePart {
                has_safe_defaults: self.apps[&service].is_plain_site,
                ..ReleasePart::default()
            },
        })))
        .map(drop)
    }

    fn set_availability(&mut self, host: usize, availability: Availability) -> Checked {
        self.note(format!("h{host} is set to {availability}"));
        let update = NodeUpdate { availability: Some(availability), ..NodeUpdate::default() };
        self.ask(Command::UpdateNode(UpdateNode { node: self.hosts[host].node, update, if_revision: None }))
            .map(drop)
    }

    fn disturb(&mut self, number: usize) -> Checked {
        let (node, choice, now_ms) = (self.hosts[number].node, self.below(100), self.now_ms);
        if !self.hosts[number].is_connected && choice < 75 {
            return self.bring_back(number);
        }
        self.note_containers(number);
        let host = &mut self.hosts[number];
        let (event, command) = match choice {
            _ if !host.is_member => return Ok(()),
            0..15 => {
                host.containers
                    .values_mut()
                    .filter(|container| container.is_running(now_ms))
                    .take(1)
                    .for_each(|container| container.exit = Some((now_ms, 137)));
                ("has a container killed", None)
            }
            15..25 => {
                host.containers.pop_first();
                ("has a container removed", None)
            }
            25..40 => {
                host.restart_daemon();
                ("restarts its daemon", None)
            }
            40..70 => return self.cut_off(number),
            70..85 if host.is_connected => ("leaves", Some(Command::LeaveNode { node })),
            _ => ("is removed", Some(Command::RemoveNode { node, force: true })),
        };
        if command.is_some() {
            host.is_member = false;
            if host.is_connected {
                host.assign(Default::default());
            }
            host.is_connected = false;
            host.containers.values_mut().for_each(|container| container.was_cut_off = true);
        }
        self.note(format!("h{number} {event}"));
        self.ledger.note_fault();
        command.map_or(Ok(()), |command| self.ask(command).map(drop))
    }

    /// A host that is no member anymore joins again. A while later the operator gives it its volumes back.
    fn bring_back(&mut self, number: usize) -> Checked {
        self.note(format!("h{number} is back"));
        if self.hosts[number].is_member {
            return self.connect(number);
        }
        self.join(number)?;
        self.lead(false)?;
        let hostname = format!("h{number}");
        let former: Vec<NodeId> = self
            .state
            .volumes()
            .filter(|volume| volume.hostname == hostname)
            .map(|volume| volume.node)
            .collect();
        for from in former {
            if let Reply::Volumes(_) =
                self.ask(Command::ReassignVolumes(ReassignVolumes { from, to: self.hosts[number].node }))?
            {
                self.seen.insert("volume adopted".into());
            }
        }
        Ok(())
    }

    pub fn repair_hosts(&mut self) -> Checked {
        self.note("repairs".into());
        self.raise_level()?;
        for number in 0..HOSTS {
            if !self.hosts[number].is_connected {
                self.bring_back(number)?;
            }
            self.set_availability(number, Availability::Active)?;
        }
        Ok(())
    }

    /// Repairs everything. Then all services must run, and nothing may be written anymore.
    pub fn converge(&mut self) -> Checked {
        self.repair_hosts()?;
        for (id, app) in self.apps.clone() {
            let (behavior, tag, replicas) =
                (App::good_behavior(app.kind), self.now_ms + 1, app.replicas.min(2));
            let steps = vec![Behavior::Finishes; app.steps.len()];
            let app = App { behavior, tag, replicas, steps, ..app };
            self.deploy(id, App { constraint: None, reserved_gib: 0, has_network: false, ..app }, false)?;
        }
        self.come_to_rest()?;
        self.promote_at_rest()?;
        self.come_to_rest()?;
        self.check_at_rest()
    }

    pub fn come_to_rest(&mut self) -> Checked {
        for _ in 0..2_000 {
            let revision = self.state.revision();
            self.promote_beside_failing_tasks()?;
            self.resolve_missing_volumes()?;
            self.lead(false)?;
            (0..HOSTS).try_for_each(|number| self.work(number))?;
            let due = self
                .schedules
                .values()
                .map(|schedule| schedule.due_ms)
                .chain(self.hosts.iter().map(|host| host.due_ms));
            match due.flatten().min() {
                _ if self.state.revision() != revision => self.now_ms += 10,
                Some(due_ms) => self.now_ms = due_ms.max(self.now_ms + 1),
                None => return Ok(()),
            }
        }
        Err("O8: the cluster does not come to rest".into())
    }
}
