//! A remote user, who has no Docker socket, creates and changes a service with Docker's flags.

use crate::code;
use crate::services::form;
use anyhow::ensure;
use swarm_tests::docker::IMAGE;
use swarm_tests::{Setup, eventually, scenario};

const IDENTITY: &str = "/run/identity";

#[test]
fn remote_user_creates_updates_and_rolls_back_a_service() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        h1.ctl(&format!("user create anna --role admin --output {IDENTITY}"))?.ok()?;
        let remote = |words: &str| h1.ctl(&format!("-H tcp://{} --identity {IDENTITY} {words}", h1.ip));
        remote("network create back")?.ok()?;
        for secret in ["old", "new"] {
            h1.sh(&format!("printf {secret} >/run/{secret}"))?.ok()?;
            remote(&format!("secret create {secret} /run/{secret}"))?.ok()?;
        }
        let serves = |expected: &str| {
            eventually("the published port serves the secret", || {
                let page = h1.sh(&format!("wget -qO- -T 2 http://{}:8080/key", h1.ip))?.ok()?;
                ensure!(page == expected, "{page}");
                Ok(())
            })
        };

        let create = "service create --no-resolve-image --stop-grace-period 0s --update-monitor 500ms --rollback-monitor 500ms";
        let created = remote(&format!(
            "{create} --name web --network back -p 8080:80 --secret source=old,target=key {IMAGE} httpd -f -h /run/secrets"
        ))?;
        ensure!(created.stderr.contains("port 8080/tcp on all public addresses"), "{created}");
        ensure!(created.ok()?.ends_with("1 of 1 running"));
        serves("old")?;

        let updated = remote("service update -q --secret-rm old --secret-add source=new,target=key web")?;
        ensure!(
            updated.code == 0 && updated.stdout.is_empty() && !updated.stderr.contains("8080"),
            "{updated}"
        );
        serves("new")?;
        remote("service update --rollback web")?.ok()?;
        serves("old")?;

        remote(&format!("{create} --name broken --restart-condition none {IMAGE} busybox false"))?
            .refused_naming(&[code::FAILED], &["non-zero exit (1)", "service rm broken"])
            .map(drop)
    });
}
