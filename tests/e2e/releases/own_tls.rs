//! Tests releases of a web server that serves TLS itself, and has no health check.

mod slow {
    use crate::releases::{Shop, ensure_contains, nginx, printed};
    use anyhow::{Result, ensure};
    use swarm_tests::{Setup, eventually, scenario};

    const NEW_CERTIFICATE: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop \
                                   -addext subjectAltName=DNS:shop.test -keyout key -out certificate";
    /// Like Caddy, the server then talks only to clients that name one of its hosts.
    const NEEDS_NAME: &str = "server { listen $PORT ssl; ssl_reject_handshake on; }";
    const WARNING: &str = "checks only that";

    struct Nginx<'w> {
        shop: Shop<'w>,
        port: u16,
        /// Comes first in the configuration.
        default_server: &'static str,
    }

    impl<'w> Nginx<'w> {
        fn install(shop: Shop<'w>, port: u16, default_server: &'static str) -> Result<Self> {
            nginx::install(&shop)?;
            shop.manager.sh(&format!("cd {} && {NEW_CERTIFICATE}", shop.path("").display()))?.ok()?;
            Ok(Self { shop, port, default_server })
        }

        /// The server for `host` responds with `status`. Port 80 always redirects.
        fn deploy(&self, version: u32, host: &str, status: u16, flags: &str) -> Result<String> {
            let port = self.port;
            let http = format!(
                "ssl_certificate /shared/certificate; ssl_certificate_key /shared/key; \
                 server {{ listen 80; return 301 https://{host}; }} {} \
                 server {{ listen {port} ssl; server_name {host}; return {status} {version}; }}",
                self.default_server.replace("$PORT", &port.to_string())
            );
            let web = nginx::service(&self.shop, &version.to_string(), &http)?;
            let yaml = format!(
                "services:\n  web: {{{web}, ports: ['8080:80', '{port}:{port}'], volumes: ['./shared:/shared:ro']}}\n"
            );
            printed(self.shop.ctl(&self.shop.deploy_words(&yaml, flags)?)?, 0)
        }

        fn visit(&self) -> Result<String> {
            let port = self.port;
            let curl = format!(
                "curl -fsSk --noproxy '*' -m 10 --resolve shop.test:{port}:127.0.0.1 https://shop.test:{port}"
            );
            self.shop.manager.sh(&curl)?.ok()
        }

        fn wait_for_probe_over_tls(&self) -> Result<()> {
            eventually("the probe arrives", || {
                self.visit()?;
                ensure_contains(&self.shop.ctl("service logs shop_web")?.ok()?, &["HEAD / HTTP/1.1\" 200"])
            })
        }

        fn ensure_version_stays(&self, version: u32, waits_for: &[&str]) -> Result<()> {
            eventually("the new task waits", || {
                let tasks = self.shop.ctl("service ps --no-trunc shop_web")?.ok()?;
                ensure_contains(&tasks, waits_for)
            })?;
            for _ in 0..10 {
                ensure!(self.visit()?.trim() == version.to_string());
            }
            Ok(())
        }
    }

    #[test]
    fn version_with_server_errors_over_tls_gets_no_request() {
        scenario(Setup::hosts(1), |w| {
            let nginx = Nginx::install(Shop::form(w)?, 443, "")?;
            nginx.deploy(1, "shop.test", 200, "")?;
            let plan = nginx.deploy(2, "shop.test", 502, "--detach")?;
            ensure!(!plan.contains(WARNING), "{plan}");
            nginx.ensure_version_stays(1, &["HTTPS on port 443", "status 502"])
        });
    }

    #[test]
    fn host_name_that_visitors_ask_for_is_probed_on_any_port() {
        scenario(Setup::hosts(1), |w| {
            let nginx = Nginx::install(Shop::form(w)?, 7000, NEEDS_NAME)?;
            nginx.deploy(1, "shop.test", 200, "")?;
            nginx.wait_for_probe_over_tls()?;
            nginx.deploy(2, "shop.test", 502, "--detach")?;
            nginx.ensure_version_stays(1, &["HTTPS for shop.test", "status 502"])
        });
    }

    #[test]
    fn deploy_warns_until_it_knows_a_host_name_and_then_keeps_that() {
        scenario(Setup::hosts(1), |w| {
            let nginx = Nginx::install(Shop::form(w)?, 443, NEEDS_NAME)?;
            nginx.deploy(1, "shop.test", 200, "")?;
            let blind = nginx.deploy(2, "shop.test", 200, "")?;
            ensure_contains(&blind, &[WARNING, "port 443", "health check"])?;
            nginx.wait_for_probe_over_tls()?;
            let renamed = nginx.deploy(3, "typo.test", 200, "--detach")?;
            ensure!(!renamed.contains(WARNING), "{renamed}");
            nginx.ensure_version_stays(2, &["HTTPS for shop.test", "no certificate"])
        });
    }
}
