//! Large services and secrets: lists that need several pages, and objects past their limit.

use crate::harness::Host;
use serde_json::json;
use std::cell::Cell;
use std::collections::BTreeSet;
use swarm_proto::{all_pages, v1};
use tonic::{Code, Response, Status};

async fn create(host: &Host, name: &str, replicas: u32, env_bytes: usize) -> Result<(), Status> {
    let container = json!({ "Image": "busybox", "Env": [format!("A={}", "x".repeat(env_bytes))] });
    let mode = json!({ "Replicated": { "Replicas": replicas } });
    let document = json!({ "Name": name, "Mode": mode, "TaskTemplate": { "ContainerSpec": container } });
    let request = v1::CreateServiceRequest { document: document.to_string(), ..Default::default() };
    host.control().await.create_service(request).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_have_each_service_and_task_once() {
    let host = Host::first().await;
    for number in 0..8 {
        create(&host, &format!("large-{number}"), 1, 250_000).await.unwrap();
    }
    create(&host, "many", 9_000, 0).await.unwrap();
    let (control, pages) = (host.control().await, Cell::new(0));

    let services = all_pages(v1::ListServicesRequest::default(), async |page| {
        pages.set(pages.get() + 1);
        control.clone().list_services(page).await.map(Response::into_inner)
    });
    let services = services.await.unwrap().services;
    assert_eq!(pages.take(), 2);
    // A client of an older release asks for no page.
    let whole = control.clone().list_services(v1::ListServicesRequest::default()).await.unwrap().into_inner();
    assert!(services.len() == 9 && services == whole.services && whole.next_page.is_empty());

    let tasks = all_pages(v1::ListTasksRequest::default(), async |page| {
        pages.set(pages.get() + 1);
        control.clone().list_tasks(page).await.map(Response::into_inner)
    });
    let tasks = tasks.await.unwrap().tasks;
    let ids: BTreeSet<&str> = tasks.iter().map(|task| task.id.as_str()).collect();
    assert_eq!((tasks.len(), ids.len()), (9_008, 9_008));
    assert!(pages.get() >= 3, "{} pages", pages.get());

    let garbled = v1::ListTasksRequest { page: Some("x".into()), ..Default::default() };
    assert_eq!(control.clone().list_tasks(garbled).await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_with_too_large_labels_is_rejected_with_its_name() {
    let host = Host::first().await;
    for bytes in [100_000, 3_000_000] {
        let document = json!({ "Name": "fat", "Labels": { "a": "x".repeat(bytes) } }).to_string();
        let (kind, data) = (v1::SecretOrConfigKind::Secret.into(), b"x".into());
        let request = v1::CreateFileRequest { kind, document, data, ..Default::default() };
        let error = host.control().await.create_file(request).await.unwrap_err();
        assert!(error.message().starts_with("secret \"fat\": "), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_service_is_rejected_with_its_name_and_the_limit() {
    let host = Host::first().await;
    for env_bytes in [300_000, 3_000_000] {
        let error = create(&host, "fat", 1, env_bytes).await.unwrap_err();
        assert_eq!(error.code(), Code::InvalidArgument);
        assert!(error.message().contains("fat") && error.message().contains("262144"), "{error}");
    }
}
