//! Connects to the Engine API through `docker system dial-stdio`, which reaches any engine that `docker` reaches.

use super::unless_silent;
use crate::client::channel_over;
use crate::verbs::image::LocalDocker;
use http::header::{CONNECTION, HOST, UPGRADE};
use http::request::Builder;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use std::io;
use std::process::Stdio;
use tokio::process::Child;
use tonic::transport::Channel;

/// `{}` in Base64. Some engines reject a push without this header.
const NO_LOGIN: &str = "e30=";

/// Dropping it closes the connection, and the engine then cancels the request in progress.
pub struct EngineApi {
    sender: SendRequest<Empty<Bytes>>,
    _docker: Child,
}

impl EngineApi {
    pub async fn connect(docker: &LocalDocker) -> io::Result<Self> {
        let mut command = docker.command();
        command
            .args(["system", "dial-stdio"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut child = command.spawn()?;
        let (output, input) = child.stdout.take().zip(child.stdin.take()).ok_or(io::ErrorKind::BrokenPipe)?;
        let pipes = TokioIo::new(tokio::io::join(output, input));
        let (sender, connection) = unless_silent(http1::handshake(pipes)).await?;
        tokio::spawn(connection.with_upgrades());
        Ok(Self { sender, _docker: child })
    }

    /// Waits for the end of the response, and discards its body.
    pub async fn call(&mut self, method: Method, path: &str) -> io::Result<StatusCode> {
        let request = Request::builder().method(method).uri(path).header("X-Registry-Auth", NO_LOGIN);
        let mut response = self.send(request).await?;
        while unless_silent(async { response.frame().await.transpose() }).await?.is_some() {}
        Ok(response.status())
    }

    /// Switches the connection to the gRPC services of the engine's builder.
    pub async fn builder_channel(&mut self) -> io::Result<Channel> {
        let request = Request::post("/grpc").header(CONNECTION, "Upgrade").header(UPGRADE, "h2c");
        let upgraded = unless_silent(hyper::upgrade::on(self.send(request).await?)).await?;
        Ok(channel_over(TokioIo::new(upgraded), None).await.ok_or(io::ErrorKind::NotConnected)?)
    }

    async fn send(&mut self, request: Builder) -> io::Result<Response<Incoming>> {
        let request = request.header(HOST, "docker").body(Empty::new()).map_err(io::Error::other)?;
        unless_silent(self.sender.ready()).await?;
        unless_silent(self.sender.send_request(request)).await
    }
}
