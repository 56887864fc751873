//! Runs nginx as a reverse proxy.

use crate::fixture::{SHORT, soon};
use std::net::SocketAddrV4;
use std::path::Path;
use tempfile::TempDir;
use tokio::process::{Child, Command};

pub struct Nginx {
    _process: Child,
    dir: TempDir,
}

impl Nginx {
    pub async fn start(task: SocketAddrV4) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let config = include_str!("nginx.conf").replace("@DIR@", path).replace("@TASK@", &task.to_string());
        std::fs::write(dir.path().join("nginx.conf"), config).unwrap();
        let process = Command::new("nginx").args(["-p", path, "-c", "nginx.conf"]).kill_on_drop(true).spawn();
        let nginx = Self { _process: process.expect("nginx is installed"), dir };
        soon(until_created(&nginx.dir.path().join("nginx.pid"))).await;
        nginx
    }

    pub fn socket(&self, is_http2: bool) -> String {
        format!("{}/{}", self.dir.path().display(), if is_http2 { "http2" } else { "http1" })
    }
}

async fn until_created(file: &Path) {
    while !file.exists() {
        tokio::time::sleep(SHORT).await;
    }
}
