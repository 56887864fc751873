//! The application that the soak deploys. It is a program of its own, and runs in a built image.
//!
//! `serve` responds with its edition at `/`, with that of the second service at `/api`, stores a row at `/rows/N`, and lists a table
//! at `/table/NAME`. `migrate` is the hook, and `check` the health check. The file `/flaw` names what is wrong with this build.

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::{SigSet, Signal};
use parking_lot::RwLock;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::time::Duration;
use std::{env, fs, process, thread};

const CONNECT_LIMIT: Duration = Duration::from_secs(4);
/// Longer than the pause of a backup.
const READ_LIMIT: Duration = Duration::from_secs(8);

const START_TIME: Duration = Duration::from_secs(10);

/// Each open request holds a read lock, so that the program can finish them before it exits.
static REQUESTS: RwLock<()> = RwLock::new(());

fn main() -> Result<()> {
    let command = env::args().nth(1).unwrap_or_default();
    ensure!(fs::read_to_string("/flaw")? != command, "this build cannot {command}");
    match command.as_str() {
        "serve" => serve(),
        "check" => fetch("127.0.0.1").map(drop),
        "migrate" => migrate(),
        _ => bail!("unknown command {command:?}"),
    }
}

fn migrate() -> Result<()> {
    query("create table if not exists orders (n bigint); create table if not exists migrations (n bigint)")?;
    query(&format!("insert into migrations values ({})", fs::read_to_string("/code")?)).map(drop)
}

fn serve() -> Result<()> {
    let stop = SigSet::from(Signal::SIGTERM);
    stop.thread_block()?;
    #[expect(clippy::disallowed_methods, reason = "the application starts slowly on purpose")]
    thread::sleep(START_TIME);
    let listener = TcpListener::bind("0.0.0.0:8000")?;
    thread::spawn(move || accept(&listener));
    stop.wait()?;
    let _finished = REQUESTS.write();
    process::exit(0)
}

fn accept(listener: &TcpListener) {
    for stream in listener.incoming().flatten() {
        thread::spawn(move || converse(stream));
    }
}

fn converse(stream: TcpStream) -> Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let head = read_request(&mut stream)?;
        let _open = REQUESTS.read();
        let (status, body) = match respond(head.split(' ').nth(1).context("no path")?) {
            Ok(body) => ("200 OK", body),
            Err(error) => ("500 Internal Server Error", format!("{error:#} on {}", env::var("NODE")?)),
        };
        let content = if head.starts_with("head ") { "" } else { &body };
        let response = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{content}", body.len());
        stream.get_mut().write_all(response.as_bytes())?;
        if head.contains("connection: close") {
            return Ok(());
        }
    }
}

/// Returns the head in lower case, and discards the body.
fn read_request(stream: &mut impl BufRead) -> Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(stream.read_line(&mut head)? > 0, "the connection has ended");
    }
    head.make_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    stream.read_exact(&mut vec![0; length.unwrap_or("0").parse()?])?;
    Ok(head)
}

fn respond(path: &str) -> Result<String> {
    if path == "/api" {
        return fetch("api").context("api");
    }
    if let Some(table) = path.strip_prefix("/table/") {
        return query(&format!("copy {table} to stdout"));
    }
    if let Some(row) = path.strip_prefix("/rows/") {
        query(&format!("insert into orders values ({})", row.parse::<u64>()?)).context("database")?;
    }
    let code = fs::read_to_string("/code")?;
    let secret = fs::read_to_string("/run/secrets/key")?;
    Ok(format!("{code}.{secret}.{}", env::var("SETTING")?))
}

fn connect(host: &str, port: u16) -> Result<TcpStream> {
    let address = (host, port).to_socket_addrs()?.next().context("no address")?;
    let stream = TcpStream::connect_timeout(&address, CONNECT_LIMIT).context(address)?;
    stream.set_read_timeout(Some(READ_LIMIT))?;
    Ok(stream)
}

fn fetch(host: &str) -> Result<String> {
    let mut stream = connect(host, 8000)?;
    stream.write_all(b"GET / HTTP/1.1\r\nConnection: close\r\n\r\n")?;
    let response = std::io::read_to_string(stream)?;
    Ok(response.split_once("\r\n\r\n").context("no response")?.1.to_owned())
}

/// Speaks version 3 of PostgreSQL's protocol, without a password. Returns the output of `copy`.
fn query(sql: &str) -> Result<String> {
    let mut server = BufReader::new(connect("postgres", 5432)?);
    exchange(&mut server, b"", b"\0\x03\0\0user\0test\0database\0postgres\0\0")?;
    exchange(&mut server, b"Q", format!("{sql}\0").as_bytes())
}

fn exchange(server: &mut BufReader<TcpStream>, tag: &[u8], message: &[u8]) -> Result<String> {
    let length = u32::try_from(message.len() + 4)?.to_be_bytes();
    server.get_mut().write_all(&[tag, &length, message].concat())?;
    let mut copied = String::new();
    loop {
        let mut head = [0; 5];
        server.read_exact(&mut head)?;
        let [tag, length @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes(length).saturating_sub(4) as usize];
        server.read_exact(&mut body)?;
        match tag {
            b'd' => copied += &String::from_utf8_lossy(&body),
            b'E' => bail!("{}", String::from_utf8_lossy(&body).replace('\0', " ")),
            b'Z' => return Ok(copied),
            _ => {}
        }
    }
}
