//! Routes with `basic_auth`.

use crate::fixture::*;
use swarm_http::RouteTable;
use swarm_model::{HttpChallenge, KeyText};

const ADMIN: &str = "host=a.test,path=/admin,target=80,protocol=http,basic_auth=users";
/// From `htpasswd -B`, with the passwords `first` and `second`.
const FIRST: &str = "ann:$2y$05$RyAkguXhwH7o3fr3VI/nPuyXITRc4kPHL6GnxSNBIDSkZZApb16Sq";
const SECOND: &str = "ann:$2y$05$HHZ1vvUvi41D4PfV6ZrZx.KpwC5VbMWoC6Fgku4BDSHTF42PfiWG6";
const ANN_FIRST: &str = "authorization: Basic YW5uOmZpcnN0\r\n";
const ANN_SECOND: &str = "authorization: Basic YW5uOnNlY29uZA==\r\n";
const BOB_FIRST: &str = "authorization: Basic Ym9iOmZpcnN0\r\n";

fn with_users(edge: &Edge, routes: &[&str], users: &str) -> RouteTable {
    let user_files = Some([("users".into(), KeyText(users.into()))].into());
    RouteTable { user_files, ..table(routes, &[edge.task.address()]) }
}

fn get(path: &str, fields: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: a.test\r\n{fields}\r\n")
}

#[tokio::test]
async fn only_a_current_password_reaches_the_task() {
    let edge = Edge::new().await;
    edge.proxy.set_table(with_users(&edge, &[PLAIN, ADMIN], FIRST));
    let mut client = edge.send(&get("/admin", ANN_FIRST)).await;
    let (mut task, head) = edge.task.request().await;
    assert!(head.contains(ANN_FIRST), "{head}");
    task.send(OK).await;
    assert_eq!(client.status().await, 200);

    for (path, fields) in [("/admin", ""), ("/admin", ANN_SECOND), ("/admin", BOB_FIRST), ("/%61dmin", "")] {
        let head = edge.send(&get(path, fields)).await.head().await;
        assert!(head.contains(" 401 ") && head.contains("Basic realm=\"a.test/admin\""), "{head}");
    }
    edge.proxy.set_table(with_users(&edge, &[PLAIN, ADMIN], SECOND));
    client.send(&get("/admin", ANN_FIRST)).await;
    assert_eq!(client.status().await, 401);
}

#[tokio::test]
async fn route_without_valid_users_is_closed() {
    let edge = Edge::with(limits(), &[PLAIN, ADMIN]).await;
    assert_eq!(edge.send(&get("/admin", ANN_FIRST)).await.status().await, 503);
    edge.proxy.set_table(with_users(&edge, &[PLAIN, ADMIN], FIRST));
    edge.proxy.set_table(with_users(&edge, &[PLAIN, ADMIN], "ann:first"));
    assert_eq!(edge.send(&get("/admin", ANN_FIRST)).await.status().await, 503);
}

#[tokio::test]
async fn redirect_and_challenge_need_no_login() {
    let edge = Edge::new().await;
    let challenges = vec![HttpChallenge { token: "t".into(), response: "proof".into() }];
    edge.proxy.set_table(RouteTable {
        challenges,
        ..with_users(&edge, &["host=a.test,target=80,basic_auth=users"], FIRST)
    });
    for (path, status) in [("/", 308), ("/.well-known/acme-challenge/t", 200)] {
        assert_eq!(edge.send(&get(path, "")).await.status().await, status);
    }
}

#[tokio::test]
async fn held_request_needs_the_login_of_the_new_table() {
    let edge = Edge::new().await;
    for path in ["/", "/admin", "/admin/x"] {
        edge.proxy.set_table(table(&[&format!("host=a.test,path={path},target=80,protocol=http")], &[]));
        let mut client = edge.send(&get("/admin/x", "")).await;
        stays_pending(client.head()).await;
        edge.proxy.set_table(with_users(&edge, &[PLAIN, ADMIN], FIRST));
        assert_eq!(client.status().await, 401, "{path}");
    }
}
