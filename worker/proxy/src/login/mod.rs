//! Checks the logins of requests. bcrypt runs on few threads outside the runtime, and requests that need no new check never wait for it.

mod queue;
mod users;

use crate::activity::group_of;
use queue::{CheckQueue, Ticket};
use std::collections::{BTreeMap, HashMap};
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;
use swarm_http::{Login, Rejection, Reply};
use swarm_model::KeyText;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use users::{Fingerprint, Users};

/// Checks also get at most half of the CPUs.
const MAX_THREADS: usize = 2;
const CHECK_DEADLINE: Duration = Duration::from_secs(15);

/// The users of one table.
#[derive(Clone)]
pub struct Logins {
    by_secret: HashMap<String, Arc<Users>>,
    queue: Arc<CheckQueue>,
}

impl Logins {
    pub fn new() -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self { by_secret: HashMap::new(), queue: CheckQueue::new((cpus / 2).clamp(1, MAX_THREADS)) }
    }

    /// The users of the next table. Passwords stay remembered only for a file that has not changed.
    pub fn with_files(&self, files: Option<&BTreeMap<String, KeyText>>) -> Self {
        let Some(files) = files else { return self.clone() };
        let mut by_secret = HashMap::new();
        for (secret, text) in files {
            let known = self.by_secret.get(secret).filter(|users| users.text == *text).cloned();
            let users = known.or_else(|| Users::new(text).map(Arc::new));
            by_secret.extend(users.map(|users| (secret.clone(), users)));
        }
        Self { by_secret, queue: self.queue.clone() }
    }

    /// Returns `None` if the request may pass at once.
    pub fn begin(&self, login: &Login) -> Result<Option<PasswordCheck>, Rejection> {
        let users = login.route.basic_auth.as_ref().and_then(|secret| self.by_secret.get(secret));
        let users = users.ok_or(Rejection::NoUsers)?;
        let credentials = login.credentials.as_ref().ok_or(Rejection::Unauthorized)?;
        let client = group_of(login.client);
        let fingerprint = users.fingerprint(client, credentials).ok_or(Rejection::Unauthorized)?;
        if users.remembers(&fingerprint) {
            return Ok(None);
        }
        let ticket = self.queue.enter(&login.route.host, client).ok_or(Rejection::TooManyLogins)?;
        Ok(Some(PasswordCheck { users: users.clone(), login: login.clone(), fingerprint, ticket }))
    }
}

pub struct PasswordCheck {
    users: Arc<Users>,
    login: Login,
    fingerprint: Fingerprint,
    ticket: Ticket,
}

impl PasswordCheck {
    /// A right password is remembered. The users may have changed in the meantime, so only [`Logins::begin`] lets a request pass.
    pub async fn run(self) -> Result<(), Reply> {
        let prompt = self.login.reply(Rejection::Unauthorized);
        match timeout(CHECK_DEADLINE, self.verify_in_turn()).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(prompt),
            Err(_) => Err(Reply::Rejected(Rejection::TooManyLogins)),
        }
    }

    async fn verify_in_turn(mut self) -> bool {
        self.ticket.wait_for_client().await;
        if self.users.remembers(&self.fingerprint) {
            return true;
        }
        self.ticket.wait_for_thread().await;
        spawn_blocking(move || self.verify()).await.unwrap_or(false)
    }

    /// Takes the ticket along, so that a client that leaves frees no thread early.
    fn verify(self) -> bool {
        self.login.credentials.is_some_and(|credentials| self.users.verify(&credentials, self.fingerprint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use swarm_http::Credentials;

    fn files(password: &str) -> BTreeMap<String, KeyText> {
        let hash = bcrypt::hash_with_salt(password, 4, [1; 16]).unwrap();
        [("users".into(), KeyText(format!("ann:{hash}")))].into()
    }

    fn login(client: &str) -> Login {
        Login {
            route: Arc::new("host=a.test,target=1,basic_auth=users".parse().unwrap()),
            client: client.parse().unwrap(),
            credentials: Some(Credentials { user: "ann".into(), password: b"right".into() }),
        }
    }

    #[tokio::test]
    async fn parallel_first_requests_need_one_hash() {
        let logins = Logins::new().with_files(Some(&files("right")));
        let login = login("192.0.2.1");
        let mut checks = Vec::from_iter((0..50).map(|_| logins.begin(&login).unwrap().unwrap()));
        checks.remove(0).run().await.unwrap();
        // While another client has the site's turn, no hash can begin.
        let mut other = logins.queue.enter(&login.route.host, [192, 0, 2, 2].into()).unwrap();
        other.wait_for_thread().await;
        for check in checks {
            assert_eq!(tokio::task::unconstrained(check.run()).now_or_never(), Some(Ok(())));
        }
    }

    #[tokio::test]
    async fn password_is_remembered_for_its_address_until_the_file_changes() {
        let logins = Logins::new().with_files(Some(&files("right")));
        logins.begin(&login("2001:db8::1")).unwrap().unwrap().run().await.unwrap();
        for (files, client, passes) in [
            (None, "2001:db8::1", true),
            (Some(files("right")), "2001:db8::2", true),
            (Some(files("right")), "2001:db8:1::1", false),
            (Some(files("other")), "2001:db8::1", false),
        ] {
            assert_eq!(logins.with_files(files.as_ref()).begin(&login(client)).unwrap().is_none(), passes);
        }
    }
}
