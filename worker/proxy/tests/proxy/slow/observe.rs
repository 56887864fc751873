//! Plays a case with curl as the client, and records what the task and the client see.

use super::generate::{Case, Framing, body};
use crate::fixture::{Task, Wire, soon};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

/// The value of each aspect, such as `status`, `request cookie` or `request spelling of cookie`.
pub type Observed = BTreeMap<String, String>;

/// `destination`: the option with which curl reaches the proxy.
pub async fn observe(case: &Case, task: &Task, destination: [&str; 2]) -> Observed {
    let mut at_task = Observed::new();
    let mut observed = tokio::select! {
        at_client = soon(call(case, destination)) => at_client,
        _ = serve(case, task, &mut at_task) => panic!("the task got the request twice: {case:?}"),
    };
    observed.append(&mut at_task);
    observed
}

async fn call(case: &Case, destination: [&str; 2]) -> Observed {
    let dir = tempfile::tempdir().unwrap();
    let mut curl = Command::new("curl");
    curl.current_dir(&dir).kill_on_drop(true);
    curl.args(["-q", "-sS", "--noproxy", "*", "-D", "-", "-o", "download", case.version]).args(destination);
    curl.args(["-X", case.method, "--request-target", &case.target, "http://a.test"]);
    curl.args(case.fields.iter().flat_map(|field| ["-H", field]));
    curl.args((case.method == "HEAD").then_some("--head"));
    curl.args(case.is_chunked.then_some("-HTransfer-Encoding: chunked"));
    if let Some(bytes) = case.body_bytes {
        std::fs::write(dir.path().join("upload"), body(bytes)).unwrap();
        curl.args(["--data-binary", "@upload"]);
    }
    let output = curl.output().await.unwrap();
    let heads = String::from_utf8(output.stdout).unwrap();
    let head = heads.trim_end().rsplit("\r\n\r\n").next().unwrap();
    let mut observed = fields("response", head);
    let status_line = head.lines().next().unwrap_or_default().splitn(3, ' ');
    observed.extend(
        ["version", "status", "reason"].map(String::from).into_iter().zip(status_line.map(String::from)),
    );
    observed.insert("error".into(), String::from_utf8(output.stderr).unwrap());
    if case.method != "HEAD" {
        let download = std::fs::read(dir.path().join("download")).unwrap_or_default();
        observed.insert("download".into(), digest(&download));
    }
    observed
}

/// Returns if a second connection arrives.
async fn serve(case: &Case, task: &Task, observed: &mut Observed) {
    let (mut wire, head) = task.request().await;
    *observed = fields("request", &head);
    observed.insert("request line".into(), head.lines().next().unwrap().into());
    let upload = match observed.get("request content-length") {
        Some(length) => read(&mut wire, length.parse().unwrap()).await,
        None if observed.contains_key("request transfer-encoding") => read_chunks(&mut wire).await,
        None => Vec::new(),
    };
    observed.insert("upload".into(), digest(&upload));
    wire.0.write_all(&response(case)).await.unwrap();
    drop(wire);
    task.accept().await;
}

async fn read(wire: &mut Wire, bytes: usize) -> Vec<u8> {
    let mut data = vec![0; bytes];
    wire.0.read_exact(&mut data).await.unwrap();
    data
}

async fn read_chunks(wire: &mut Wire) -> Vec<u8> {
    let mut data = Vec::new();
    loop {
        let bytes = usize::from_str_radix(wire.until("\r\n").await.trim(), 16).unwrap();
        data.extend(read(wire, bytes).await);
        assert_eq!(read(wire, 2).await, b"\r\n");
        if bytes == 0 {
            return data;
        }
    }
}

fn response(case: &Case) -> Vec<u8> {
    let response = &case.response;
    let mut lines = vec![format!("HTTP/1.1 {}{}", response.status, response.reason)];
    lines.extend(
        ["Server: task", "Date: Thu, 01 Jan 2026 00:00:00 GMT", "Connection: close"].map(String::from),
    );
    lines.extend(response.fields.clone());
    let mut data = body(response.body_bytes);
    match response.framing {
        Framing::Length => lines.push(format!("Content-Length: {}", data.len())),
        Framing::Chunks => {
            lines.push("Transfer-Encoding: chunked".into());
            let encode =
                |chunk: &[u8]| [format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat();
            data = data.chunks(5_000).chain([&[][..]]).map(encode).collect::<Vec<_>>().concat();
        }
        Framing::Close => {}
    }
    if case.method == "HEAD" || matches!(response.status, 204 | 304) {
        data.clear();
    }
    [(lines.join(response.line_end) + &response.line_end.repeat(2)).into_bytes(), data].concat()
}

/// The lines of one name are joined in their order.
fn fields(side: &str, head: &str) -> Observed {
    let mut lines: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, value) in head.lines().skip(1).filter_map(|line| line.split_once(':')) {
        lines.entry(format!("{side} {}", name.to_lowercase())).or_default().push(value.trim());
        lines.entry(format!("{side} spelling of {}", name.to_lowercase())).or_default().push(name);
    }
    lines.into_iter().map(|(aspect, values)| (aspect, values.join("\n"))).collect()
}

fn digest(data: &[u8]) -> String {
    format!("{} bytes, {:x}", data.len(), BuildHasherDefault::<DefaultHasher>::default().hash_one(data))
}
