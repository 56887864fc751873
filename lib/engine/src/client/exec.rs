//! Starts commands in containers, and attaches to their input and output.

use super::{DockerClient, Version, checked_id};
use crate::api::CreatedContainer;
use crate::transport::{DockerError, RawConnection, parse};
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The engine always watches a terminal for keys that detach from it, and holds back the first one. Its default begins with Ctrl-P, which
/// shells use. Nobody types these.
pub const NO_DETACH_KEYS: &str = "ctrl-^,ctrl-@,ctrl-_,ctrl-@,ctrl-^";

/// The first version that gives a terminal its size before the process starts.
const HAS_CONSOLE_SIZE: Version = (1, 42);

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ExecConfig {
    pub cmd: Vec<String>,
    pub env: Vec<String>,
    pub user: String,
    pub working_dir: String,
    pub privileged: bool,
    pub detach_keys: String,
    pub attach_stdin: bool,
    pub attach_stdout: bool,
    pub attach_stderr: bool,
    pub tty: bool,
    /// Rows and columns.
    pub console_size: Option<[u32; 2]>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ExecState {
    /// `None` until the command has exited, or has failed to start.
    pub exit_code: Option<i32>,
    /// In the engine's PID namespace; 0 until the command has started.
    pub pid: i32,
}

/// A command, or the main process of a container, by the engine's ID.
#[derive(Debug, Clone, Copy)]
pub enum ProcessRef<'a> {
    Exec(&'a str),
    Container(&'a str),
}

impl DockerClient {
    /// Returns the ID of the command, which does not run yet.
    pub async fn create_exec(&self, container: &str, config: &ExecConfig) -> Result<String, DockerError> {
        let path = format!("/containers/{}/exec", checked_id(container)?);
        let response = self.request_locked(Method::POST, &path, json!(config).to_string()).await?;
        Ok(parse::<CreatedContainer>(&path, &response)?.id)
    }

    /// Without a terminal, the output has the frames of [`crate::log`].
    pub async fn start_exec(&self, id: &str, config: &ExecConfig) -> Result<RawConnection, DockerError> {
        let body = json!({ "Tty": config.tty, "ConsoleSize": config.console_size });
        self.transport
            .upgrade(&self.path(&format!("/exec/{}/start", checked_id(id)?)), body.to_string())
            .await
    }

    pub async fn start_exec_detached(&self, id: &str) -> Result<(), DockerError> {
        self.post_locked(&format!("/exec/{}/start", checked_id(id)?), json!({ "Detach": true }).to_string())
            .await
    }

    pub async fn inspect_exec(&self, id: &str) -> Result<ExecState, DockerError> {
        self.get_locked(&format!("/exec/{}/json", checked_id(id)?)).await
    }

    /// Like [`ExecState::pid`]; `None` once the process has exited. A container must have been started.
    pub async fn process_id(&self, process: ProcessRef<'_>) -> Result<Option<i32>, DockerError> {
        #[derive(Deserialize)]
        struct Container {
            #[serde(rename = "State")]
            state: ExecState,
        }
        match process {
            ProcessRef::Exec(id) => {
                self.inspect_exec(id).await.map(|state| state.exit_code.is_none().then_some(state.pid))
            }
            ProcessRef::Container(id) => {
                let found: Container =
                    self.get_locked(&format!("/containers/{}/json", checked_id(id)?)).await?;
                Ok(Some(found.state.pid).filter(|pid| *pid != 0))
            }
        }
    }

    /// False if the engine ignores [`ExecConfig::console_size`].
    pub fn starts_with_console_size(&self) -> bool {
        self.version >= HAS_CONSOLE_SIZE
    }

    /// Like [`Self::start_exec`], for the main process. Attach before the container starts, or output is lost.
    pub async fn attach(&self, container: &str, stdin: bool) -> Result<RawConnection, DockerError> {
        let keys = utf8_percent_encode(NO_DETACH_KEYS, NON_ALPHANUMERIC);
        let path = format!(
            "/containers/{}/attach?stream=1&stdout=1&stderr=1&stdin={stdin}&detachKeys={keys}",
            checked_id(container)?
        );
        self.transport.upgrade(&self.path(&path), String::new()).await
    }

    /// Waits until a container that was started has exited, and returns its exit code.
    pub async fn wait_for_exit(&self, container: &str) -> Result<i32, DockerError> {
        #[derive(Deserialize)]
        struct Exit {
            #[serde(rename = "StatusCode")]
            code: i32,
        }
        let path = self.path(&format!("/containers/{}/wait", checked_id(container)?));
        let response = self.transport.slow_request(Method::POST, &path, String::new()).await?;
        Ok(parse::<Exit>(&path, &response)?.code)
    }

    pub async fn resize(&self, process: ProcessRef<'_>, rows: u32, columns: u32) -> Result<(), DockerError> {
        let (kind, id) = match process {
            ProcessRef::Exec(id) => ("exec", id),
            ProcessRef::Container(id) => ("containers", id),
        };
        self.post_locked(&format!("/{kind}/{}/resize?h={rows}&w={columns}", checked_id(id)?), String::new())
            .await
    }
}
