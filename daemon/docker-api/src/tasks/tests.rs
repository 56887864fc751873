use super::*;

const SERVICE: &str = "t0ddon2wptmiu89677detnlj3";

fn services(filters: &Filters) -> [ServiceSummary; 1] {
    let document = json!({
        "Name": "web", "Labels": { "stack": "app" }, "Mode": { "Replicated": { "Replicas": 1 } },
        "EndpointSpec": { "Ports": [{ "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host" }] }
    });
    let service =
        pb::Service { id: SERVICE.into(), version: 30, document: document.to_string(), ..Default::default() };
    [ServiceSummary::new(&service, filters)]
}

fn task(state: TaskState) -> pb::Task {
    pb::Task {
        id: "0izrv0q9rrhspze2jp0gmt5ri".into(),
        service: SERVICE.into(),
        service_name: "web".into(),
        version: 30,
        slot: 1,
        node: "smdcx".into(),
        wanted: true,
        status: Some(pb::TaskStatus { state: state.into(), ..Default::default() }),
        revision: 40,
        ..Default::default()
    }
}

fn with_status(state: TaskState, message: &str, container: &str, failures: u32) -> pb::Task {
    let (message, container) = (message.to_owned(), container.to_owned());
    let status = pb::TaskStatus { state: state.into(), message, container, failures, ..Default::default() };
    pb::Task { status: Some(status), ..task(state) }
}

#[test]
fn states_have_dockers_names_and_failures_have_an_error() {
    use TaskState::*;
    let services = services(&Filters::default());
    let context = TaskContext::new(&services, &[], &[]);
    for (task, state, error, desired) in [
        (with_status(Pending, "no suitable node", "", 0), "pending", "no suitable node", "running"),
        (with_status(Starting, "", "", 0), "assigned", "", "running"),
        (with_status(Starting, "pulling busybox", "", 0), "preparing", "", "running"),
        (with_status(Starting, "", "ab", 0), "starting", "", "running"),
        (
            with_status(Starting, "task: non-zero exit (3)", "ab", 1),
            "starting",
            "task: non-zero exit (3)",
            "running",
        ),
        (with_status(Running, "", "ab", 0), "running", "", "running"),
        (with_status(Failed, "No such image: x", "", 1), "failed", "No such image: x", "shutdown"),
        (with_status(Complete, "", "ab", 0), "complete", "", "shutdown"),
        (pb::Task { wanted: false, ..with_status(Running, "", "ab", 0) }, "running", "", "shutdown"),
    ] {
        let shown = context.show(&task);
        let seen = (&shown["Status"]["State"], &shown["Status"]["Err"], &shown["DesiredState"]);
        let error = if error.is_empty() { Value::Null } else { error.into() };
        assert_eq!(seen, (&json!(state), &error, &json!(desired)), "{shown}");
    }
}

#[test]
fn task_is_shown_with_its_template_and_the_ports_of_its_host() {
    let template = json!({ "ContainerSpec": { "Image": "busybox" } });
    let templates =
        [pb::TaskTemplate { service: SERVICE.into(), version: 30, document: template.to_string() }];
    let services = services(&Filters::default());
    let context = TaskContext::new(&services, &templates, &[]);
    let mut running = with_status(TaskState::Running, "", "ab", 0);
    let port = pb::PublishedPort { protocol: pb::Protocol::Tcp.into(), published: 8080, target: 80 };
    running.status.iter_mut().for_each(|status| status.ports = vec![port]);
    let shown = context.show(&running);
    assert_eq!((&shown["Spec"], &shown["Slot"], &shown["NodeID"]), (&template, &json!(1), &json!("smdcx")));
    assert_eq!(shown["Status"]["ContainerStatus"]["ContainerID"], "ab");
    assert_eq!(shown["Status"]["PortStatus"]["Ports"][0]["PublishedPort"], 8080);
    let waiting = context.show(&pb::Task { slot: 0, node: String::new(), ..task(TaskState::Pending) });
    let of_removed = context.show(&pb::Task { service: "gone".into(), ..task(TaskState::Running) });
    assert_eq!(of_removed["Spec"]["ContainerSpec"]["Image"], "");
    assert!(waiting.get("Slot").is_none() && waiting.get("NodeID").is_none(), "{waiting}");
}

#[test]
fn tasks_of_jobs_are_to_complete() {
    let document = json!({ "Name": "job", "Mode": { "ReplicatedJob": {} } }).to_string();
    let service = pb::Service { id: SERVICE.into(), version: 30, document, ..Default::default() };
    let services = [ServiceSummary::new(&service, &Filters::default())];
    let context = TaskContext::new(&services, &[], &[]);
    for (state, desired) in
        [(TaskState::Running, "complete"), (TaskState::Complete, "complete"), (TaskState::Failed, "shutdown")]
    {
        let shown = context.show(&task(state));
        assert_eq!((&shown["DesiredState"], &shown["JobIteration"]["Index"]), (&json!(desired), &json!(30)));
        assert!(shown.get("Slot").is_none(), "{shown}");
    }
    let second = context.show(&pb::Task { slot: 2, ..task(TaskState::Running) });
    assert_eq!(second["Slot"], 1);
    let by_name = read_filters(r#"{"name":["web.1"]}"#).unwrap();
    let is_listed = |slot| context.is_listed(&pb::Task { slot, ..task(TaskState::Running) }, &by_name);
    assert_eq!([1, 2].map(is_listed), [false, true]);
}

#[test]
fn filters_select_tasks() {
    let (current, earlier) = (task(TaskState::Running), pb::Task { version: 29, ..task(TaskState::Running) });
    for (text, expected) in [
        (r#"{"id":["0izr"]}"#, (true, true)),
        (r#"{"name":["web.1"]}"#, (true, true)),
        (r#"{"name":["web.2"]}"#, (false, false)),
        (r#"{"_up-to-date":{"true":true}}"#, (true, false)),
        (r#"{"label":["stack=app"]}"#, (true, true)),
        (r#"{"label":["stack=other"]}"#, (false, false)),
        (r#"{"desired-state":["running"]}"#, (true, true)),
        (r#"{"desired-state":["shutdown"]}"#, (false, false)),
    ] {
        let filters = read_filters(text).unwrap();
        let services = services(&filters);
        let is_listed = |task: &pb::Task| TaskContext::new(&services, &[], &[]).is_listed(task, &filters);
        assert_eq!((is_listed(&current), is_listed(&earlier)), expected, "{text}");
    }
    assert_eq!(read_filters(r#"{"desired-state":["x"]}"#).unwrap_err().status, 400);
}

#[test]
fn slots_that_wait_for_a_promotion_show_the_rollouts_message() {
    let service = pb::Service {
        version: 2,
        update: Some(pb::ServiceUpdate { message: "waiting".into(), ..Default::default() }),
        gates: Some(pb::Gates { promotable_since_ms: 1, ..Default::default() }),
        ..Default::default()
    };
    let status = Some(pb::TaskStatus { state: TaskState::Running.into(), ..Default::default() });
    let running = |slot, version| pb::Task {
        slot,
        version,
        wanted: true,
        status: status.clone(),
        ..Default::default()
    };
    let summary = ServiceSummary::new(&service, &Filters::default());
    let coming = coming_tasks(&summary, &[running(1, 2), running(2, 1)]);
    let [task] = coming.as_slice() else { panic!("{coming:?}") };
    assert_eq!(task.slot, 2);
    assert_eq!(status_object(task.status.as_ref().unwrap())["Err"], "waiting");
}
