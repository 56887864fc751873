//! Finds the settings of a service that use an unset variable.

use super::Loader;
use crate::build_sections::is_predefined_argument;
use crate::merge::pairs_to_map;
use crate::origins::{BuildInputs, Gap, Missing, Setting};
use crate::yaml::{Entry, Node, Value};

impl Loader<'_> {
    /// `root` has the volumes, networks, secrets and configs that the service may use.
    pub(super) fn gaps(&self, service: &Node, root: &Node) -> Vec<Gap> {
        let mut gaps = Vec::new();
        for Entry { key, node, .. } in entries(service) {
            match key.as_str() {
                "environment" => {
                    gaps.extend(bare_names(node).map(|entry| Gap::of_bare_name(entry.at, entry.key.trim())));
                    self.add_for_pairs(node, Setting::Variable, &mut gaps);
                }
                "labels" => self.add_for_pairs(node, Setting::ContainerLabel, &mut gaps),
                "deploy" => self.add_for_deploy(node, &mut gaps),
                "pre_start" => self.add_for_steps(node, &mut gaps),
                "volumes" | "networks" | "secrets" | "configs" => {
                    self.add_for_objects(key, node, root, &mut gaps)
                }
                // `build_inputs` covers the build, and extensions have no effect.
                "build" => {}
                _ if key.starts_with("x-") && key != "x-ports" => {}
                _ => self.add(node, &Setting::Key(key.clone()), &mut gaps),
            }
        }
        gaps
    }

    pub(super) fn build_inputs(&self, service: &Node) -> BuildInputs {
        let mut inputs = BuildInputs::default();
        let Some(build) = service.get("build") else { return inputs };
        let contexts = build.get("additional_contexts").into_iter();
        let contexts = contexts
            .flat_map(|node| node.items().iter().chain(entries(node).iter().map(|entry| &entry.node)));
        let texts = ["context", "dockerfile", "dockerfile_inline", "target"].map(|key| build.get(key));
        let short_form = build.as_text().map(|_| build);
        for node in texts.into_iter().flatten().chain(short_form).chain(contexts) {
            self.add_input(node, &mut inputs);
        }
        let counts = |arg: &&Entry| {
            !is_predefined_argument(&arg.key) && !self.options.build.args.contains_key(&arg.key)
        };
        for Entry { key, at, node } in
            build.get("args").map(entries).unwrap_or_default().iter().filter(counts)
        {
            self.add_input(node, &mut inputs);
            inputs.variables.extend(self.present.borrow().get(at).into_iter().flatten().cloned());
            if node.value == Value::Null {
                inputs.gaps.push(Gap::new(*at, Missing::Variable(key.trim().into()), Setting::Build));
            }
        }
        inputs
    }

    fn add_input(&self, text: &Node, inputs: &mut BuildInputs) {
        self.add(text, &Setting::Build, &mut inputs.gaps);
        inputs.variables.extend(self.present.borrow().get(&text.at).into_iter().flatten().cloned());
    }

    fn add_for_deploy(&self, deploy: &Node, gaps: &mut Vec<Gap>) {
        for Entry { key, node, .. } in entries(deploy) {
            match key.as_str() {
                "labels" => self.add_for_pairs(node, Setting::ServiceLabel, gaps),
                _ => self.add(node, &Setting::Key(key.clone()), gaps),
            }
        }
    }

    fn add_for_steps(&self, steps: &Node, gaps: &mut Vec<Gap>) {
        let setting = Setting::Key("pre_start".into());
        self.add(steps, &setting, gaps);
        for entry in steps.items().iter().filter_map(|step| step.get("environment")).flat_map(bare_names) {
            gaps.push(Gap::new(entry.at, Missing::Variable(entry.key.clone()), setting.clone()));
        }
    }

    /// Also covers the top-level definitions that `uses` names.
    fn add_for_objects(&self, section: &str, uses: &Node, root: &Node, gaps: &mut Vec<Gap>) {
        let setting = Setting::Key(section.into());
        self.add(uses, &setting, gaps);
        let definitions = root.get(section).map(entries).unwrap_or_default();
        let names = uses
            .items()
            .iter()
            .filter_map(|item| item.get("source").unwrap_or(item).as_text()?.split(':').next());
        for name in names.chain(entries(uses).iter().map(|entry| entry.key.as_str())) {
            let Some(definition) = definitions.iter().find(|entry| entry.key == name) else { continue };
            self.add(&definition.node, &setting, gaps);
            if matches!(section, "secrets" | "configs") {
                self.add(&definition.node, &Setting::Data(definition.at), gaps);
            }
        }
    }

    fn add_for_pairs(&self, pairs: &Node, setting: fn(String) -> Setting, gaps: &mut Vec<Gap>) {
        let mut pairs = pairs.clone();
        pairs_to_map(&mut pairs);
        for Entry { key, node, .. } in entries(&pairs) {
            self.add(node, &setting(key.clone()), gaps);
        }
    }

    /// Adds the gaps in all texts of `node`.
    fn add(&self, node: &Node, setting: &Setting, gaps: &mut Vec<Gap>) {
        match &node.value {
            Value::List(items) => items.iter().for_each(|item| self.add(item, setting, gaps)),
            Value::Map(entries) => entries.iter().for_each(|entry| self.add(&entry.node, setting, gaps)),
            Value::Text(_) | Value::Null => {
                for missing in self.missing.borrow().get(&node.at).into_iter().flatten() {
                    // The shape does not show what a variable's own value lacks.
                    let is_in_text = !matches!(missing, Missing::PartOfVariable(_));
                    let shape = self.shapes.borrow().get(&node.at).filter(|_| is_in_text).cloned();
                    gaps.push(Gap { shape, ..Gap::new(node.at, missing.clone(), setting.clone()) });
                }
            }
        }
    }
}

fn entries(node: &Node) -> &[Entry] {
    match &node.value {
        Value::Map(entries) => entries,
        _ => &[],
    }
}

/// The names in `environment` for which no variable had a value.
fn bare_names(environment: &Node) -> impl Iterator<Item = &Entry> {
    entries(environment).iter().filter(|entry| entry.node.value == Value::Null)
}
