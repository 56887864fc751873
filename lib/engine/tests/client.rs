//! The client against a mock engine that sends exact bytes.
#![cfg(test)]

use serde_json::{Value, json};
use swarm_engine::api::{ContainerDetails, CreateNetwork, Ipam};
use swarm_engine::client::Events;
use swarm_engine::transport::{DockerError, MAX_ANSWER, MAX_LINE};
use swarm_engine_mock::{Answer, DEADLINE, MockEngine, PAUSE, whole};

fn chunked(chunks: &[&str]) -> Answer {
    let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n".to_owned();
    let chunks = chunks.iter().map(|chunk| format!("{:x}\r\n{chunk}\r\n", chunk.len()));
    std::iter::once(head).chain(chunks).collect()
}

#[tokio::test]
async fn lists_arrive_in_chunks_or_as_null() {
    let mut list =
        chunked(&[r#"[{"Id":"a","Na"#, r#"mes":["/web"],"NetworkSettings":null},{"Id":"#, r#""b"}]"#]);
    list.push("0\r\n\r\n".into());
    let engine = MockEngine::start(vec![list, whole("200 OK", "null\n")]);
    let client = engine.client(DEADLINE).await;
    let found = client.all_containers("network", &["a\"&ü"]).await.unwrap();
    assert_eq!(found.iter().map(|one| one.id.as_str()).collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(found[0].names, ["/web"]);
    let query = "all=true&filters=%7B%22network%22%3A%5B%22a%5C%22%26%C3%BC%22%5D%7D";
    let line = format!("GET /v1.41/containers/json?{query} HTTP/1.1\r\n");
    assert!(engine.last_request().starts_with(&line), "{}", engine.last_request());
    assert!(client.list_networks().await.unwrap().is_empty());
}

#[tokio::test]
async fn volume_user_that_only_the_list_calls_running_has_exited() {
    let list = r#"[{"Id":"a","State":"running"},{"Id":"b","State":"running"}]"#;
    let bodies = [list, r#"{"State":{"Status":"exited"}}"#, r#"{"State":{"Status":"running"}}"#];
    let engine = MockEngine::start(bodies.map(|body| whole("200 OK", body)).into());
    let users = engine.client(DEADLINE).await.volume_users(&["data"]).await.unwrap();
    assert_eq!(users.iter().map(|user| user.is_active()).collect::<Vec<_>>(), [false, true]);
}

async fn next_action(events: &mut Events) -> String {
    events.next().await.unwrap().unwrap().action
}

#[tokio::test]
async fn events_are_read_from_any_chunks() {
    let mut stream = chunked(&[
        r#"{"Type":"network","Acti"#,
        "on\":\"create\"}\n{\"Action\":\"connect\",\"Actor\":null}\n{\"Acti",
        "on\":\"rename\"}",
        "\n\n",
        "{\"Type\":\"novelty\",\"Action\":\"new\",\"Actor\":{\"ID\":\"x\",\"Attributes\":null}}\n",
    ]);
    stream.push("0\r\n\r\n".into());
    let engine = MockEngine::start(vec![stream]);
    let mut events = engine.client(DEADLINE).await.events(&["network", "container"]).await.unwrap();
    for action in ["create", "connect", "rename", "new"] {
        assert_eq!(next_action(&mut events).await, action);
    }
    assert!(events.next().await.unwrap().is_none());
}

#[tokio::test]
async fn quiet_streams_outlive_the_deadline_and_lose_nothing() {
    let mut stream = chunked(&[r#"{"Action":"#]);
    // The mock pauses after each piece, so these empty pieces are a silence of 100 pauses, twice the deadline.
    stream.extend(std::iter::repeat_n(String::new(), 100));
    stream.push("8\r\n\"late\"}\n\r\n".into());
    let engine = MockEngine::start(vec![stream]);
    let mut events = engine.client(PAUSE * 50).await.events(&[]).await.unwrap();
    let mut waits = 0;
    let event = loop {
        match tokio::time::timeout(PAUSE, events.next()).await {
            Ok(event) => break event.unwrap().unwrap(),
            Err(_) => waits += 1,
        }
    };
    assert_eq!(event.action, "late");
    assert!(waits > 50, "{waits}");
}

#[tokio::test]
async fn error_response_keeps_its_status_and_message() {
    let engine = MockEngine::start(vec![
        whole("403 Forbidden", r#"{"message":"pool overlaps with other one"}"#),
        whole("502 Bad Gateway", "no engine here\n"),
        whole("304 Not Modified", ""),
    ]);
    let client = engine.client(DEADLINE).await;
    let ipam = Ipam { driver: "swarmd".into(), config: Vec::new(), options: Default::default() };
    let network = CreateNetwork {
        name: "web".into(),
        driver: "swarmd".into(),
        internal: false,
        attachable: true,
        enable_ipv4: None,
        enable_ipv6: false,
        ipam,
        options: Default::default(),
        labels: Default::default(),
    };
    let refused = client.create_network(&network).await.unwrap_err();
    assert_eq!(refused.to_string(), "the engine returned status 403: pool overlaps with other one");
    let request = engine.last_request();
    let (head, body) = request.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("POST /v1.41/networks/create ") && head.contains("application/json"), "{head}");
    let expected = json!({
        "Name": "web", "Driver": "swarmd", "Internal": false, "Attachable": true, "EnableIPv6": false,
        "IPAM": { "Driver": "swarmd", "Config": [], "Options": {} }, "Options": {}, "Labels": {}
    });
    assert_eq!(serde_json::from_str::<Value>(body).unwrap(), expected);
    let refused = client.info().await.unwrap_err();
    assert_eq!(refused.to_string(), "the engine returned status 502: no engine here");
    client.start_container("running").await.unwrap();
}

#[tokio::test]
async fn oversized_responses_and_events_are_errors() {
    let long = "x".repeat(1 << 20);
    let mut answer = vec![format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", MAX_ANSWER + 1)];
    answer.push(long.repeat(MAX_ANSWER >> 20) + "x");
    let engine = MockEngine::start(vec![answer, chunked(&[&"x".repeat(MAX_LINE), "xx\n"])]);
    let client = engine.client(DEADLINE).await;
    assert!(matches!(client.info().await, Err(DockerError::TooLong(MAX_ANSWER))));
    let mut events = client.events(&[]).await.unwrap();
    assert!(matches!(events.next().await, Err(DockerError::TooLong(MAX_LINE))));
}

#[tokio::test]
async fn hanging_engine_is_a_timeout() {
    let begun = vec!["HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n{".to_owned()];
    let engine = MockEngine::start(vec![Vec::new(), begun, Vec::new()]);
    let client = engine.client(PAUSE * 20).await;
    assert!(matches!(client.info().await, Err(DockerError::Timeout(_))));
    assert!(
        matches!(client.info().await, Err(DockerError::Timeout(_))),
        "an answer that stops within its body must time out, too"
    );
    assert!(matches!(client.events(&[]).await, Err(DockerError::Timeout(_))));
}

/// A response after a silence of 200 pauses.
fn late(answer: Answer) -> Answer {
    std::iter::repeat_n(String::new(), 200).chain(answer).collect()
}

#[tokio::test]
async fn slow_container_outlives_the_deadline_while_the_engine_responds_to_pings() {
    let done = || whole("204 No Content", "");
    let answers = [whole("201 Created", r#"{"Id":"a"}"#), done(), whole("200 OK", "{}"), done()];
    let engine = MockEngine::start(answers.map(late).into());
    let client = engine.client(PAUSE * 100).await;
    assert_eq!(client.create_container("web", &json!({})).await.unwrap(), "a");
    client.start_container("a").await.unwrap();
    client.inspect_container("a").await.unwrap();
    client.remove_container("a").await.unwrap();
}

#[tokio::test]
async fn slow_request_times_out_when_the_engine_freezes() {
    let engine = MockEngine::start(vec![Answer::new(); 3]);
    let client = engine.client(PAUSE * 50).await;
    engine.freeze();
    assert!(matches!(client.start_container("a").await, Err(DockerError::Timeout(_))));
    assert!(matches!(client.stop_container("a").await, Err(DockerError::Timeout(_))));
    assert!(matches!(client.pull_image("app", None, None).await, Err(DockerError::Timeout(_))));
}

#[tokio::test]
async fn waits_for_a_lock_or_a_registry_have_their_own_limits() {
    let engine = MockEngine::start(vec![Answer::new(); 3]);
    let client = engine.client(DEADLINE).await.with_lock_wait(PAUSE);
    let inspected = client.inspect_container("a").await;
    assert!(matches!(inspected, Err(DockerError::Timeout(limit)) if limit == PAUSE), "{inspected:?}");
    let resolved = client.resolve_image("app", None, PAUSE).await;
    assert!(matches!(resolved, Err(DockerError::Timeout(limit)) if limit == PAUSE), "{resolved:?}");
    let error = client.pull_image("app", None, Some(PAUSE)).await.unwrap_err();
    assert_eq!(error.to_string(), "the registry did not respond for 5ms");
}

#[tokio::test]
async fn invalid_json_and_truncated_responses_are_errors() {
    let cut = vec!["HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n{".to_owned()];
    let engine = MockEngine::start(vec![whole("200 OK", "<html>"), cut]);
    let client = engine.client(DEADLINE).await;
    let error = client.info().await.unwrap_err().to_string();
    assert!(error.starts_with("the engine's response to /v1.41/info is not the expected JSON"), "{error}");
    let asked = client.info();
    let ended = async {
        tokio::time::sleep(PAUSE * 10).await;
        drop(engine);
        std::future::pending().await
    };
    let error = tokio::select! { asked = asked => asked, () = ended => unreachable!() };
    assert!(matches!(error, Err(DockerError::Http(_))), "{error:?}");
}

#[tokio::test]
async fn ids_cannot_change_the_path() {
    let engine = MockEngine::start(Vec::new());
    let client = engine.client(DEADLINE).await;
    for id in ["", "..", ".", "a/b", "a%2Fb", "a?force=1", "a b", "a\r\nb", "ü"] {
        assert!(matches!(client.remove_network(id).await, Err(DockerError::Invalid(_))), "{id:?}");
        assert!(matches!(client.inspect_container(id).await, Err(DockerError::Invalid(_))), "{id:?}");
    }
    assert_eq!(engine.requests.lock().len(), 1, "a request with an invalid id was sent");
}

#[test]
fn missing_null_and_unknown_fields_are_read() {
    let nulls = json!({
        "Id": "a", "State": null, "Config": { "Labels": null }, "Novelty": [1],
        "HostConfig": { "RestartPolicy": { "Name": "sometimes", "MaximumRetryCount": 0 } },
        "NetworkSettings": { "Networks": { "web": { "Aliases": null, "DNSNames": null } } }
    });
    let read: ContainerDetails = serde_json::from_value(nulls).unwrap();
    assert_eq!(read.host_config.restart_policy.name, "sometimes");
    assert!(read.network_settings.networks["web"].aliases.is_empty());
}
