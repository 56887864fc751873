//! Serves a directory with restic's REST protocol on loopback, and fails requests on demand.

use crate::fixture::{files_below, name_of};
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// Gets a request such as `GET /snapshots/`. A status replaces the normal response.
type Fault = Box<dyn FnMut(&str) -> Option<&'static str> + Send>;

#[derive(Clone)]
pub struct RestServer {
    address: SocketAddr,
    root: PathBuf,
    fault: Arc<Mutex<Fault>>,
}

#[derive(Default)]
struct Request {
    method: String,
    path: String,
    range: Option<String>,
    body: Vec<u8>,
}

impl RestServer {
    pub fn start(root: PathBuf) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let fault: Fault = Box::new(|_| None);
        let server =
            Self { address: listener.local_addr().unwrap(), root, fault: Arc::new(Mutex::new(fault)) };
        let serving = server.clone();
        std::thread::spawn(move || serving.accept(&listener));
        server
    }

    pub fn location(&self) -> String {
        format!("rest:http://{}/", self.address)
    }

    pub fn intercept(&self, fault: impl FnMut(&str) -> Option<&'static str> + Send + 'static) {
        *self.fault.lock().unwrap() = Box::new(fault);
    }

    pub fn fail(&self, beginning: &'static str, status: &'static str) {
        self.intercept(move |request| request.starts_with(beginning).then_some(status));
    }

    fn accept(&self, listener: &TcpListener) {
        for stream in listener.incoming().flatten() {
            let server = self.clone();
            std::thread::spawn(move || server.serve(stream));
        }
    }

    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        let request = read_request(&stream)?;
        let fault = self.fault.lock().unwrap()(&format!("{} {}", request.method, request.path));
        let response = fault.map_or_else(|| self.respond(&request), |status| Ok((status, Vec::new())));
        let (status, body) = response.unwrap_or(("404 Not Found", Vec::new()));
        let head = format!(
            "HTTP/1.1 {status}\r\nContent-Length: {}\r\nContent-Type: application/vnd.x.restic.rest.v2\r\nConnection: close\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes())?;
        stream.write_all(if request.method == "HEAD" { &[] } else { &body })
    }

    fn respond(&self, request: &Request) -> io::Result<(&'static str, Vec<u8>)> {
        let path = match request.path.strip_prefix("/data/").and_then(|id| id.get(..2).zip(Some(id))) {
            Some((beginning, id)) => self.root.join("data").join(beginning).join(id),
            None => self.root.join(request.path.trim_start_matches('/')),
        };
        match (request.method.as_str(), &request.range) {
            ("POST", _) => self.save(&path, &request.body)?,
            ("DELETE", _) => fs::remove_file(path)?,
            _ if request.path.ends_with('/') => return Ok(("200 OK", list(&path))),
            (_, Some(range)) => return Ok(part(&fs::read(path)?, range)),
            (_, None) => return Ok(("200 OK", fs::read(path)?)),
        }
        Ok(("200 OK", Vec::new()))
    }

    fn save(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let partial = self.root.join(name_of(path));
        fs::create_dir_all(path.parent().unwrap())?;
        fs::write(&partial, bytes)?;
        fs::rename(partial, path)
    }
}

fn read_request(stream: &TcpStream) -> io::Result<Request> {
    let mut reader = BufReader::new(stream);
    let mut request = Request::default();
    for line in reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
        match line.split(' ').collect::<Vec<_>>()[..] {
            [method, path, "HTTP/1.1"] => (request.method, request.path) = (method.into(), path.into()),
            ["Content-Length:", length] => request.body.resize(length.parse().unwrap(), 0),
            ["Range:", range] => request.range = range.strip_prefix("bytes=").map(Into::into),
            _ => {}
        }
    }
    reader.read_exact(&mut request.body)?;
    Ok(request)
}

fn list(directory: &Path) -> Vec<u8> {
    let entry = |path: &PathBuf| {
        Some(serde_json::json!({"name": name_of(path), "size": path.metadata().ok()?.len()}))
    };
    serde_json::to_vec(&files_below(directory).iter().filter_map(entry).collect::<Vec<_>>()).unwrap()
}

fn part(bytes: &[u8], range: &str) -> (&'static str, Vec<u8>) {
    let (first, last) = range.split_once('-').unwrap();
    let end = last.parse().map_or(bytes.len(), |last: usize| bytes.len().min(last + 1));
    match bytes.get(first.parse().unwrap()..end) {
        Some(part) => ("206 Partial Content", part.to_vec()),
        None => ("416 Requested Range Not Satisfiable", Vec::new()),
    }
}
