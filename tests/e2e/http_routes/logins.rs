//! Logins of routes: new passwords, a rollback, and edge nodes that are older or cut off.

mod slow {
    use crate::code;
    use crate::http_routes::{Cluster, Echo, WEB};
    use anyhow::{Result, ensure};
    use swarm_model::LOGIN_LEVEL;
    use swarm_tests::{Output, Setup, eventually, scenario};

    /// The user `ann` with one password.
    struct Password {
        htpasswd: &'static str,
        field: &'static str,
    }

    const FIRST: Password = Password {
        htpasswd: "ann:$2y$05$RyAkguXhwH7o3fr3VI/nPuyXITRc4kPHL6GnxSNBIDSkZZApb16Sq\n",
        field: "Authorization: Basic YW5uOmZpcnN0\r\n",
    };
    const SECOND: Password = Password {
        htpasswd: "ann:$2y$05$HHZ1vvUvi41D4PfV6ZrZx.KpwC5VbMWoC6Fgku4BDSHTF42PfiWG6\n",
        field: "Authorization: Basic YW5uOnNlY29uZA==\r\n",
    };

    fn deploy(cluster: &Cluster<'_>, htpasswd: &str) -> Result<Output> {
        std::fs::write(cluster.world.dir().join("users"), htpasswd)?;
        let routes = "'shop.example.test:8000', {host: shop.example.test, path: /admin, target: 8000, basic_auth: users}";
        cluster.deploy(&(Echo { routes, ..WEB }.yaml() + "secrets: {users: {file: ./users}}\n"))
    }

    /// Asks h2, which is a worker.
    fn ensure_status(cluster: &Cluster<'_>, fields: &str, status: u16) -> Result<()> {
        cluster.site(cluster.world.host(2))?.connect()?.get("//admin", fields)?.ensure_status(status)
    }

    #[test]
    fn revoked_password_stays_revoked_and_an_older_node_closes_the_path() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            let h2 = w.host(2);
            let invalid = || {
                deploy(&cluster, "\nann:{SHA}x")?.refused_naming(&code::BAD_INPUT, &["line 2", "htpasswd -B"])
            };
            invalid()?;
            cluster.deploy(&WEB.yaml())?.ok()?;
            deploy(&cluster, FIRST.htpasswd)?.ok()?;
            let tasks = cluster.engines[0].docker("ps -q")?.ok()?;
            invalid()?;
            ensure_status(&cluster, "", 401)?;
            ensure_status(&cluster, FIRST.field, 200)?;

            deploy(&cluster, SECOND.htpasswd)?.ok()?;
            ensure_status(&cluster, FIRST.field, 401)?;
            cluster.ctl("stack rollback shop")?.ok()?;
            ensure_status(&cluster, FIRST.field, 401)?;
            ensure_status(&cluster, SECOND.field, 200)?;
            ensure!(cluster.engines[0].docker("ps -q")?.ok()? == tasks, "the task was replaced");

            h2.stop()?;
            h2.start_with(&["--feature-level", &(LOGIN_LEVEL - 1).to_string()])?;
            eventually("the older node closes the path", || ensure_status(&cluster, "", 503))
        });
    }

    #[test]
    fn deploy_fails_while_a_proxy_serves_without_the_new_login() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            cluster.deploy(&WEB.yaml())?.ok()?;
            w.host(2).stop()?;
            deploy(&cluster, FIRST.htpasswd)?
                .refused_naming(&[code::FAILED], &["h2", "without the login"])?;
            let history = cluster.ctl("stack history --format json shop")?.ok()?;
            ensure!(history.contains("login-unconfirmed"), "{history}");
            w.host(2).start()?;
            cluster
                .ctl("stack rollback shop")?
                .refused_naming(&[code::FAILED], &["remove the login", "--to 1"])?;
            deploy(&cluster, FIRST.htpasswd)?.ok()?;
            ensure_status(&cluster, "", 401)?;

            // A node that has confirmed the login may be away.
            w.host(2).stop()?;
            deploy(&cluster, FIRST.htpasswd)?.ok().map(drop)
        });
    }
}
