//! Tests releases of a program behind nginx that has no health check, and whose faults its own probe cannot see.

mod slow {
    use crate::releases::{GET, Shop, ensure_contains, nginx, printed};
    use anyhow::{Result, ensure};
    use swarm_tests::{Output, Setup, eventually, scenario};

    /// Like php-fpm, the backend understands only its proxy.
    const BACKEND: &str = "server { listen 7000; return 444; } server { listen 7000; server_name behind; return $STATUS $VERSION; }";
    const PROXY: &str =
        "server { listen 80; location / { proxy_pass http://app:7000; proxy_set_header Host behind; } }";
    const DATA: &str = ", 'data:/data'";

    /// `volume` is a further one of the backend.
    fn deploy(shop: &Shop<'_>, version: u32, status: u16, volume: &str) -> Result<Output> {
        let backend =
            BACKEND.replace("$STATUS", &status.to_string()).replace("$VERSION", &version.to_string());
        let app = nginx::service(shop, &format!("app{version}"), &backend)?;
        let web = nginx::service(shop, "web", PROXY)?;
        let yaml = format!(
            "volumes: {{data: }}\nservices:\n  app: {{{app}, volumes: ['./shared:/shared:ro'{volume}]}}\n  \
             web: {{{web}, ports: ['8080:80'], volumes: ['./shared:/shared:ro'], depends_on: [app]}}\n"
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
    fn break_site(shop: &Shop<'_>, volume: &str) -> Result<String> {
        nginx::install(shop)?;
        printed(deploy(shop, 1, 200, volume)?, 0)?;
        let good = printed(deploy(shop, 2, 200, volume)?, 0)?;
        ensure_contains(&good, &["the start page of its site"])?;
        wait_for_version(shop, "2")?;
        let bad = printed(deploy(shop, 3, 500, volume)?, 1)?;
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
}
