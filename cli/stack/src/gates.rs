//! Reads `pre_start` and `x-canary`, and stores them in the service's labels `swarm.pre-start` and `swarm.canary`.

use crate::container::{environment, words};
use crate::fields::{self, Fields, Findings};
use crate::scope::Scope;
use crate::stack::StackService;
use crate::yaml::Node;
use crate::{keys, values};
use swarm_model::{CANARY_LABEL, Labels, PRE_START_LABEL, ServiceMode};
use swarm_spec::{HookStep, canaries, check_canaries, hook_label, hook_steps};

const NS_PER_MS: u64 = 1_000_000;

/// `labels` has the service's `deploy.labels`.
pub fn read_hook(service: &Fields<'_>, scope: &Scope<'_>, labels: &mut Labels) {
    let read =
        |node| Fields::read_all(node, &keys::HOOK_STEP, service.findings, |fields| step(fields, scope));
    let steps: Vec<HookStep> = service.items("pre_start").iter().map(read).collect();
    let value = (!steps.is_empty()).then(|| hook_label(&steps));
    store(service, "pre_start", PRE_START_LABEL, value, labels);
}

pub fn read_canaries(update_config: &Fields<'_>, labels: &mut Labels) {
    let count = update_config.number::<u32>("x-canary").filter(|count| *count > 0);
    store(update_config, "x-canary", CANARY_LABEL, count.map(|count| count.to_string()), labels);
}

fn store(fields: &Fields<'_>, key: &str, label: &str, value: Option<String>, labels: &mut Labels) {
    if let Some(node) = fields.peek(key).filter(|_| labels.contains_key(label)) {
        fields.findings.error(node.at, format!("`{key}` conflicts with the label \"{label}\"; remove one"));
    }
    labels.extend(value.map(|value| (label.to_owned(), value)));
}

fn step(fields: &Fields<'_>, scope: &Scope<'_>) -> HookStep {
    if fields.peek("per_replica").and_then(Node::as_text).and_then(fields::flag) == Some(false) {
        fields.accept("per_replica");
    }
    let text = |key| fields.text(key).unwrap_or_default();
    let image = text("image").trim().to_owned();
    // An unset variable must not run the command in the service's image.
    if let Some(node) = fields.peek("image").filter(|_| image.is_empty()) {
        fields.findings.error(node.at, "this step has an empty `image`; set it or remove it");
    }
    // The service's own command would run until the timeout.
    if fields.peek("command").is_none() && fields.peek("image").is_none() {
        fields.findings.error(fields.at, "this step has nothing to run; set `command` or `image`");
    }
    let millis = |text: &str| values::duration(text).map(|ns| ns.div_ceil(NS_PER_MS)).filter(|ms| *ms > 0);
    HookStep {
        command: words("command", fields).unwrap_or_default(),
        image,
        user: text("user"),
        working_dir: text("working_dir"),
        // A name whose variable is not set leaves the service's value in place.
        environment: environment(fields, scope).into_iter().filter(|entry| entry.contains('=')).collect(),
        privileged: fields.flag("privileged").unwrap_or_default(),
        timeout_ms: fields.read("x-timeout", "a positive duration, such as 90s or 1h", millis),
    }
}

/// Checks both labels, whether they come from the keys or from `deploy.labels`. Runs after `relations::resolve`, which turns services
/// into jobs. `node` is the service in the file.
pub fn check(service: &StackService, node: &Node, findings: &Findings) {
    let (labels, mode) = (&service.spec.labels, &service.spec.mode);
    let at = |path: &[&str]| {
        path.iter().try_fold(node, |node, key| node.get(key)).map_or(service.at, |node| node.at)
    };
    let (hook_at, canary_at) = (at(&["pre_start"]), at(&["deploy", "update_config", "x-canary"]));
    match hook_steps(labels) {
        Err(error) => findings.error(hook_at, error.to_string()),
        Ok(steps) if !steps.is_empty() && mode.is_job() => {
            findings.error(hook_at, "a job cannot have `pre_start`; run the steps in its command");
        }
        Ok(_) => {}
    }
    match (canaries(labels), mode.resolve()) {
        (Err(error), _) => findings.error(canary_at, error.to_string()),
        (Ok(1..), _) if mode.is_job() => {
            findings.error(canary_at, "a job cannot have `x-canary`: it has no rolling updates");
        }
        (Ok(count), Some(ServiceMode::Replicated { replicas })) => {
            if let Err(error) = check_canaries(count, replicas) {
                let has_count = node.get("scale").or_else(|| node.get("deploy")?.get("replicas")).is_some();
                let hint =
                    if has_count { "" } else { "; without `deploy.replicas`, a deploy sets 1 replica" };
                findings.error(canary_at, format!("{error}{hint}"));
            }
        }
        (Ok(_), _) => {}
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::{errors, load, notes, one};
    use crate::{Running, Stack, export};
    use swarm_model::{CANARY_LABEL, MAX_HOOK_STEPS};
    use swarm_spec::{HookStep, hook_steps};

    const GATED: &str = "pre_start: [{command: 'migrate \"a b\"', environment: [B, UNSET, A=$$1], per_replica: false}, \
        {image: 'tool:1', command: [own], user: root, working_dir: /d, privileged: true, x-timeout: 1h}], \
        deploy: {replicas: 2, update_config: {x-canary: 1}}";

    fn file(keys: &str) -> String {
        format!("services:\n  a: {{image: a, {keys}}}\n")
    }

    fn steps(stack: &Stack) -> Vec<HookStep> {
        hook_steps(&stack.services[0].spec.labels).unwrap()
    }

    #[test]
    fn steps_and_canaries_become_labels() {
        let stack = one(&file(GATED));
        let [first, second]: [HookStep; 2] = steps(&stack).try_into().unwrap();
        assert_eq!(first.command, ["migrate", "a b"]);
        assert_eq!(first.environment, ["A=$1", "B=host"]);
        assert_eq!([second.image, second.user, second.working_dir], ["tool:1", "root", "/d"]);
        assert_eq!((second.privileged, second.timeout_ms), (true, Some(3_600_000)));
        assert_eq!(stack.services[0].spec.labels[CANARY_LABEL], "1");
        assert!(stack.has_gates() && stack.notes.is_empty());
        assert!(!one(&file("pre_start: [], deploy: {update_config: {x-canary: 0}}")).has_gates());
        assert!(notes(&one(&file("deploy: {x-canary: 1}"))).contains("under `deploy.update_config`"));
        assert!(notes(&one(&file("deploy: {update_config: {x-canaries: 1}}"))).contains("as `x-canary`"));
        assert!(notes(&one(&file("pre_start: [{command: a, x-timout: 1h}]"))).contains("as `x-timeout`"));
    }

    #[test]
    fn later_file_appends_its_steps_unless_it_overrides_them() {
        let commands = |later: &str| {
            let (first, later) = (file("pre_start: [{command: x}, {command: y}]"), file(later));
            let stack = load(&[("a.yml", first.as_str()), ("b.yml", later.as_str())]).unwrap();
            steps(&stack).into_iter().flat_map(|step| step.command).collect::<String>()
        };
        assert_eq!(commands("pre_start: [{command: x}]"), "xyx");
        assert_eq!(commands("pre_start: !override [{command: z}]"), "z");
        assert_eq!(commands("pre_start: !reset []"), "");
    }

    #[test]
    fn invalid_steps_and_canaries_are_rejected_at_their_position() {
        let many = format!("pre_start: [{}]", ["{command: x}"; MAX_HOOK_STEPS + 1].join(", "));
        let awaited = "  b: {image: b, depends_on: {a: {condition: service_completed_successfully}}}";
        for (keys, rest, expected) in [
            ("pre_start: [{command: x, per_replica: true}]", "", "`per_replica` is not supported"),
            ("pre_start: [{command: x, x-timeout: 0s}]", "", "a positive duration"),
            ("pre_start: [{command: x, image: $EMPTY}]", "", "empty `image`"),
            ("pre_start: [{user: root}]", "", "nothing to run"),
            (many.as_str(), "", "compose.yml:2:28: "),
            ("pre_start: [{command: x}]", awaited, "2:28: service \"a\": a job cannot have `pre_start`"),
            ("pre_start: [], deploy: {labels: {swarm.pre-start: x}}", "", "conflicts with the label"),
            (
                "deploy: {labels: [swarm.canary=1], update_config: {x-canary: 1}}",
                "",
                "conflicts with the label",
            ),
            ("deploy: {mode: global-job, update_config: {x-canary: 1}}", "", "a job cannot have `x-canary`"),
            ("deploy: {rollback_config: {x-canary: 1}}", "", "`x-canary` is not supported"),
            ("deploy: {update_config: {x-canary: 2}, replicas: 2}", "", "compose.yml:2:52: "),
            ("deploy: {update_config: {x-canary: 1}}", "", "without `deploy.replicas`"),
        ] {
            let found = errors(&(file(keys) + rest));
            assert!(found.contains(expected), "{keys}: {found}");
        }
        for keys in ["mode: global", "replicas: 0"] {
            assert!(one(&file(&format!("deploy: {{{keys}, update_config: {{x-canary: 1}}}}"))).has_gates());
        }
    }

    #[test]
    fn exported_labels_become_the_keys_again() {
        let spec = one(&file(&format!("network_mode: host, {GATED}"))).services.remove(0).spec;
        let exported = export(&Running { services: vec![spec.clone()], ..Running::default() }).remove(0);
        assert!(!exported.text.contains("swarm.") && exported.notes.is_empty(), "{exported:?}");
        assert_eq!(one(&exported.text).services[0].spec.labels, spec.labels);
    }
}
