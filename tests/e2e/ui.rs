//! Tests `swarmctl ui` with a real cluster. `cli/tests/cli/ui.rs` tests the page in a browser.

use crate::operators::create_user;
use anyhow::{Context, Result, ensure};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use swarm_tests::space::Space;
use swarm_tests::{Host, Setup, scenario};

const LIMIT: Duration = Duration::from_secs(30);

/// A running `swarmctl ui`, and the stream that its page reads.
pub struct Page {
    command: Child,
    stream: BufReader<TcpStream>,
}

impl Page {
    pub fn open(host: &Host, flags: &[&str]) -> Result<Self> {
        let words: Vec<&str> = flags.iter().copied().chain(["ui"]).collect();
        let mut command = host.ctl_command(&words)?.stdout(Stdio::piped()).spawn()?;
        let printed = BufReader::new(command.stdout.take().context("no output")?).lines();
        let address = printed
            .map_while(Result::ok)
            .find_map(|line| Some(line.trim().strip_prefix("http://")?.to_owned()));
        let address = address.context("no address was printed")?;
        let (server, path) = address.split_once('/').context("no path")?;

        let mut opened = String::new();
        get(host, server, path, "")?.read_to_string(&mut opened)?;
        let cookie = opened.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
        let cookie = format!("Cookie: {}\r\n", cookie.with_context(|| format!("no cookie: {opened}"))?);
        let (directory, _) = path.split_once('/').context("no directory")?;
        let stream = BufReader::new(get(host, server, &format!("{directory}/live"), &cookie)?);
        Ok(Self { command, stream })
    }

    /// Reads until a message has all of these parts, and returns it.
    pub fn waits_for(&mut self, parts: &[&str]) -> Result<serde_json::Value> {
        let begun = Instant::now();
        let mut line = String::new();
        while !parts.iter().all(|part| line.contains(part)) {
            ensure!(begun.elapsed() < LIMIT, "no message has {parts:?}");
            line.clear();
            let read =
                self.stream.read_line(&mut line).with_context(|| format!("no message has {parts:?}"))?;
            ensure!(read > 0, "the stream ended before a message had {parts:?}");
        }
        Ok(serde_json::from_str(line.trim_start_matches("data: "))?)
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        let _ = self.command.kill();
        let _ = self.command.wait();
    }
}

fn get(host: &Host, server: &str, path: &str, headers: &str) -> Result<TcpStream> {
    let mut stream = Space::in_net(&host.space.net(), || Ok(TcpStream::connect(server)?))?;
    stream.set_read_timeout(Some(LIMIT))?;
    write!(stream, "GET /{path} HTTP/1.1\r\nHost: {server}\r\nConnection: close\r\n{headers}\r\n")?;
    Ok(stream)
}

#[test]
fn page_follows_the_cluster_for_operators_and_remote_viewers() {
    scenario(Setup::hosts(3), |w| {
        w.form_first(2, &["worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        let viewer = create_user(w, "vera", "viewer")?;
        let mut local = Page::open(h1, &[])?;
        let mut remote = Page::open(h3, &["-H", "tcp://10.88.0.1:2377", "--identity", &viewer])?;
        for page in [&mut local, &mut remote] {
            page.waits_for(&["\"Whole\":true", "\"State\":\"live\"", "\"Hostname\":\"h2\""])?;
        }
        h1.ctl("network create --attachable my_net")?.ok()?;
        let web = h2.run("web", "--network my_net")?;
        for page in [&mut local, &mut remote] {
            page.waits_for(&["\"Endpoints\":{", "\"Name\":\"web\""])?;
        }
        web.remove()?;
        for page in [&mut local, &mut remote] {
            // A removed endpoint is sent as `null`.
            page.waits_for(&["\"Endpoints\":{", ":null"])?;
        }
        h1.kill()?;
        for page in [&mut local, &mut remote] {
            page.waits_for(&["\"State\":\"lost\""])?;
        }
        h1.start()?;
        for page in [&mut local, &mut remote] {
            page.waits_for(&["\"State\":\"live\""])?;
        }
        Ok(())
    });
}
