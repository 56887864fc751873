//! Tests releases of a program behind nginx that has no health check, and whose faults its own probe cannot see.

mod slow {
    use crate::releases::{GET, Shop, ensure_contains, nginx, printed};
    use anyhow::{Result, ensure};
    use swarm_tests::{Output, Setup, eventually, scenario};

    /// Like php-fpm, the backend understands only its proxy.
    const BACKEND: &str = "server { listen $PORT; return 444; } server { listen $PORT; server_name behind; return $STATUS $VERSION; }";
    const PROXY: &str =
        "server { listen 80; location / { proxy_pass http://app:$PORT; proxy_set_header Host behind; } }";
    const DATA: &str = ", 'data:/data'";

    #[derive(Clone, Copy)]
    struct Release {
        version: u32,
        status: u16,
        port: u16,
        proxy_version: u32,
        /// Further volumes of the backend and the proxy.
        volumes: [&'static str; 2],
    }

    const FIRST: Release =
        Release { version: 1, status: 200, port: 7000, proxy_version: 1, volumes: ["", ""] };

    fn deploy(shop: &Shop<'_>, release: Release) -> Result<Output> {
        let Release { version, status, port, proxy_version, volumes: [of_app, of_web] } = release;
        let backend =
            BACKEND.replace("$STATUS", &status.to_string()).replace("$VERSION", &version.to_string());
        let with_port = |config: &str| config.replace("$PORT", &port.to_string());
        let app = nginx::service(shop, &format!("app{version}"), &with_port(&backend))?;
        let web = nginx::service(shop, &format!("web{proxy_version}"), &with_port(PROXY))?;
        let yaml = format!(
            "volumes: {{data: }}\nservices:\n  app: {{{app}, volumes: ['./shared:/shared:ro'{of_app}]}}\n  \
             web: {{{web}, ports: ['8080:80'], volumes: ['./shared:/shared:ro'{of_web}], depends_on: [app]}}\n"
        );
        shop.ctl(&shop.deploy_words(&yaml, "")?)
    }

    fn wait_for_version(shop: &Shop<'_>, version: &str) -> Result<()> {
        eventually("the site serves the version", || {
            let page = shop.manager.sh(&format!("{GET}:8080"))?.ok()?;
            ensure!(page.trim() == version, "{page}");
            Ok(())
        })
    }

    /// Deploys two good versions, and then one with server errors. Returns the output of that.
    fn break_site(shop: &Shop<'_>, volume: &'static str) -> Result<String> {
        nginx::install(shop)?;
        let first = Release { volumes: [volume, ""], ..FIRST };
        printed(deploy(shop, first)?, 0)?;
        let good = printed(deploy(shop, Release { version: 2, ..first })?, 0)?;
        ensure_contains(&good, &["the start page of its site"])?;
        wait_for_version(shop, "2")?;
        let bad = printed(deploy(shop, Release { version: 3, status: 500, ..first })?, 1)?;
        ensure_contains(&bad, &["shop_web", "port 8080 responds with status 500"])?;
        Ok(bad)
    }

    #[test]
    fn backend_that_breaks_its_site_rolls_back() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            break_site(&shop, "")?;
            wait_for_version(&shop, "2")
        });
    }

    #[test]
    fn backend_with_data_that_breaks_its_site_fails_the_deploy() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            ensure_contains(&break_site(&shop, DATA)?, &["service rollback shop_app"])?;
            eventually("doctor names the release", || {
                ensure_contains(
                    &printed(shop.ctl("doctor")?, 1)?,
                    &["Release 3", "status 500", "stack rollback shop"],
                )
            })?;
            printed(shop.ctl("service rollback shop_app")?, 0)?;
            wait_for_version(&shop, "2")
        });
    }

    #[test]
    fn backend_and_its_proxy_change_their_port_in_one_release() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            nginx::install(&shop)?;
            printed(deploy(&shop, FIRST)?, 0)?;
            printed(deploy(&shop, Release { version: 2, port: 7001, proxy_version: 2, ..FIRST })?, 0)?;
            wait_for_version(&shop, "2")
        });
    }

    #[test]
    fn proxy_with_data_changes_its_port_only_with_a_working_backend() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            nginx::install(&shop)?;
            let first = Release { volumes: ["", DATA], ..FIRST };
            printed(deploy(&shop, first)?, 0)?;
            let second = Release { version: 2, port: 7001, proxy_version: 2, ..first };
            let bad = printed(deploy(&shop, Release { status: 500, port: 7000, ..second })?, 1)?;
            ensure_contains(&bad, &["errors in the site shop_web", "because shop_app failed"])?;
            wait_for_version(&shop, "1")?;
            printed(deploy(&shop, second)?, 0)?;
            wait_for_version(&shop, "2")
        });
    }
}
