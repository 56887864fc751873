use super::message::{Request, Response};
use super::{FileId, Listeners, ProxyClient, ProxySetup, report_failure, serve};
use std::net::TcpListener;
use std::time::Duration;
use swarm_channel::Frame;
use swarm_http::{RouteEntry, RouteTable};
use tokio::net::UnixStream;
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(30);
const FILE: FileId = FileId { device: 1, inode: 2 };
const SETUP: ProxySetup = ProxySetup { executable: FILE, namespace: FILE, http_port: 80, https_port: 443 };

fn listener() -> TcpListener {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

#[tokio::test]
async fn next_daemon_gets_the_listeners_back_and_drains_the_proxy() {
    let dir = tempfile::tempdir().unwrap();
    let (mut first, socket) = ProxyClient::create(dir.path()).await.unwrap();
    let proxy = tokio::spawn(serve(socket));
    let listeners = Listeners { http: listener(), https: listener() };
    let https = listeners.https.local_addr().unwrap();
    first.configure(RouteTable::default(), None).await.unwrap();
    first.start(SETUP, &listeners).await.unwrap();
    drop((first, listeners));

    let mut next = ProxyClient::connect_all(dir.path()).await.pop().unwrap();
    let (setup, listeners) = next.listeners().await.unwrap().unwrap();
    assert_eq!((setup, listeners.https.local_addr().unwrap()), (SETUP, https));
    next.drain().await.unwrap();
    timeout(DEADLINE, proxy).await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn proxy_exits_if_its_daemon_goes_away_before_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let (client, socket) = ProxyClient::create(dir.path()).await.unwrap();
    let path = client.path().to_owned();
    drop(client);
    timeout(DEADLINE, serve(socket)).await.unwrap().unwrap();
    let (again, _socket) = ProxyClient::create(dir.path()).await.unwrap();
    assert_eq!(again.path(), path, "the stale socket was not replaced");
}

#[tokio::test]
async fn unknown_request_fails_and_the_connection_stays_usable() {
    let dir = tempfile::tempdir().unwrap();
    let (client, socket) = ProxyClient::create(dir.path()).await.unwrap();
    tokio::spawn(serve(socket));
    let mut stream = UnixStream::connect(client.path()).await.unwrap();
    Frame::new(&"OfTheNextRelease", Vec::new()).unwrap().send(&mut stream).await.unwrap();
    assert!(matches!(Frame::receive(&mut stream).await.unwrap().decode(), Ok(Response::Failed(_))));
    Frame::new(&Request::Ping, Vec::new()).unwrap().send(&mut stream).await.unwrap();
    assert!(matches!(Frame::receive(&mut stream).await.unwrap().decode(), Ok(Response::Done)));
}

#[tokio::test]
async fn daemon_learns_why_the_proxy_cannot_run() {
    let dir = tempfile::tempdir().unwrap();
    let (mut client, socket) = ProxyClient::create(dir.path()).await.unwrap();
    tokio::spawn(report_failure(socket, "no such user".into()));
    assert_eq!(client.ping().await.unwrap_err().to_string(), "no such user");
}

fn table_with_login() -> RouteTable {
    let routes = ["a.test:1", "host=a.test,path=/admin,target=1,basic_auth=users", "*.a.test:1"];
    let entry = |route: &str| RouteEntry {
        route: route.parse().unwrap(),
        targets: vec!["127.0.0.1:1".parse().unwrap()],
    };
    RouteTable { routes: routes.map(entry).into(), user_files: Some([].into()), ..RouteTable::default() }
}

/// Plays a proxy that knows only `Configure`, and returns the table that it accepts.
async fn serve_as_older_proxy(socket: std::os::unix::net::UnixListener) -> RouteTable {
    let (_, mut stream) = swarm_channel::accept_parent(socket).await.unwrap();
    loop {
        if let Ok(Request::Configure { table, .. }) = Frame::receive(&mut stream).await.unwrap().decode() {
            let response = Response::Configured { unusable: Vec::new() };
            Frame::new(&response, Vec::new()).unwrap().send(&mut stream).await.unwrap();
            return table;
        }
        Frame::new(&Response::Failed(String::new()), Vec::new()).unwrap().send(&mut stream).await.unwrap();
    }
}

#[tokio::test]
async fn older_proxy_gets_no_task_for_a_login_or_a_shorter_path() {
    let dir = tempfile::tempdir().unwrap();
    let (mut client, socket) = ProxyClient::create(dir.path()).await.unwrap();
    let proxy = tokio::spawn(serve_as_older_proxy(socket));
    client.configure(table_with_login(), None).await.unwrap();
    assert_eq!(
        Vec::from_iter(proxy.await.unwrap().routes.iter().map(|entry| entry.targets.len())),
        [0, 0, 1]
    );
}

#[tokio::test]
async fn table_without_users_cannot_remove_a_login() {
    let dir = tempfile::tempdir().unwrap();
    let (mut client, socket) = ProxyClient::create(dir.path()).await.unwrap();
    tokio::spawn(serve(socket));
    let mut table = table_with_login();
    client.configure(table.clone(), None).await.unwrap();
    client.configure(RouteTable { user_files: None, ..table.clone() }, None).await.unwrap();
    let mut with_exception = RouteTable { user_files: None, ..table.clone() };
    with_exception.routes[2].route = "host=a.test,path=/admin/open,target=1".parse().unwrap();
    client.configure(with_exception, None).await.unwrap_err();
    table.routes[1].route.basic_auth = None;
    client.configure(RouteTable { user_files: None, ..table.clone() }, None).await.unwrap_err();
    client.configure(table, None).await.unwrap();
}
