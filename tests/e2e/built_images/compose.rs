//! Tests the keys of `build` and the flags of `stack deploy`, on one host.

use super::{
    ANY_FAILURE, DEPLOY, form_with_engine, references, service, stored_files, tags, wait_for_page,
    web_project, write_services,
};
use anyhow::{Result, ensure};
use swarm_tests::docker::IMAGE;
use swarm_tests::project::{DOCKERFILE, Project};
use swarm_tests::{Setup, scenario};

const SECRET: &str = "correct-horse-battery";

#[test]
fn deploy_that_fails_or_does_not_build_changes_nothing() {
    scenario(Setup::hosts(1), |w| {
        let host = w.host(1);
        let engine = form_with_engine(w, &[], host)?;
        let project = web_project(w, host, 1)?;
        project.ctl("stack deploy --no-build shop")?.refused_naming(ANY_FAILURE, &["web", "--no-build"])?;
        project.ctl(DEPLOY)?.ok()?;
        let state = || -> Result<_> {
            let services = host.ctl("service ls -q")?.ok()?;
            let container = wait_for_page(host, "shop_web", "one")?;
            Ok((services, container, references(host)?, stored_files(host)?, tags(&engine)?))
        };
        let before = state()?;
        project.write("page", "two")?;
        project.ctl("stack deploy --no-build shop")?.ok()?;
        ensure!(state()? == before, "--no-build changed {before:?}");

        project.write("Broken", "FROM scratch\nCOPY no-such-file /\n")?;
        let broken = service("broken", "build: {context: ., dockerfile: Broken}");
        write_services(&project, &[service("web", "build: ."), broken])?;
        project.ctl(DEPLOY)?.refused_naming(ANY_FAILURE, &["no-such-file"])?;
        ensure!(state()? == before, "a failed build changed {before:?}");

        write_services(&project, &[service("web", "build: ., platform: linux/s390x")])?;
        project.ctl(DEPLOY)?.refused_naming(ANY_FAILURE, &["s390x"])?;
        ensure!(state()? == before, "a wrong platform changed {before:?}");
        project.docker("buildx build --load --quiet --platform linux/s390x --tag foreign .")?.ok()?;
        project.ctl("image push foreign")?.refused_naming(ANY_FAILURE, &["s390x"])?;
        ensure!(stored_files(host)? == before.3, "an image of a wrong platform was uploaded");
        check_build_with_image(&project)
    });
}

fn check_build_with_image(project: &Project<'_>) -> Result<()> {
    let host = project.host;
    let before = references(host)?;
    write_services(
        project,
        &[service("web", &format!("build: ., image: '{IMAGE}', command: [/bin/busybox, sleep, '1000']"))],
    )?;
    project.ctl("stack deploy --no-build --pull --resolve-image never shop")?.ok()?;
    let deployed = project.ctl("stack deploy --resolve-image never shop")?;
    ensure!(deployed.code == 0 && deployed.to_string().contains("--build"), "{deployed}");
    ensure!(references(host)? == before, "the image was built without --build");
    project.ctl("stack deploy --build shop")?.ok()?;
    wait_for_page(host, "shop_web", "two").map(drop)
}

#[test]
fn build_uses_another_service_and_a_secret_that_stays_local() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let host = w.host(1);
        let engine = form_with_engine(w, &[], host)?;
        let project = web_project(w, host, 1)?;
        // The secret is outside of the working directory, where buildx needs a permission to read it.
        project.write("../token", SECRET)?;
        project.write("Base", DOCKERFILE)?;
        let count =
            r#"["/bin/busybox", "sh", "-c", "/bin/busybox wc -c </run/secrets/token >/www/index.html"]"#;
        project.write(
            "Dockerfile",
            &format!("FROM base\nRUN --network=none --mount=type=secret,id=token {count}\n"),
        )?;
        let base = service("base", "build: {context: ., dockerfile: Base}");
        let web = service(
            "web",
            "build: {context: ., additional_contexts: {base: 'service:base'}, secrets: [token]}",
        );
        project.write(
            "compose.yaml",
            &format!("secrets: {{token: {{file: ../token}}}}\nservices:\n{web}{base}"),
        )?;

        let deployed = project.ctl(DEPLOY)?;
        if engine.major_version()? < 23 {
            // Docker before 23 does not support `additional_contexts`.
            return deployed
                .refused_naming(&[crate::code::FAILED], &["contexts", "nothing was changed"])
                .map(drop);
        }
        ensure!(deployed.code == 0 && !deployed.to_string().contains(SECRET), "{deployed}");
        let container = wait_for_page(host, "shop_web", &SECRET.len().to_string())?;
        wait_for_page(host, "shop_base", "one")?;
        let secrets = host.ctl("secret ls -q")?.ok()?;
        ensure!(secrets.is_empty(), "the cluster has the secret {secrets}");
        ensure!(!engine.docker(&format!("inspect {container}"))?.ok()?.contains(SECRET));
        for (_, file) in stored_files(host)? {
            let found = host.sh(&format!("zgrep -ac {SECRET} {}", file.display()))?;
            ensure!(found.stdout.trim() == "0", "{found}");
        }
        Ok(())
    });
}

mod slow {
    use super::*;

    #[test]
    fn image_that_exists_nowhere_is_built_for_all_its_users() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let _engine = form_with_engine(w, &[], host)?;
            let project = web_project(w, host, 1)?;
            let step = "pre_start: [{image: base, command: [/bin/busybox, 'true']}]";
            let on_node = format!("build: missing, image: '{IMAGE}', command: [/bin/busybox, sleep, '1000']");
            let web = format!("build: {{dockerfile_inline: FROM base}}, {step}");
            write_services(
                &project,
                &[service("base", "build: ., image: base"), service("web", &web), service("other", &on_node)],
            )?;
            let offline = project.ctl("stack deploy --dry-run --resolve-image never shop")?;
            ensure!(offline.code == 0 && offline.to_string().contains("neither in a registry"), "{offline}");
            for (page, reason) in [("one", "neither in a registry"), ("two", "runs a built image")] {
                project.write("page", page)?;
                let deployed = project.ctl("stack deploy shop")?;
                ensure!(deployed.code == 0 && deployed.to_string().contains(reason), "{deployed}");
                wait_for_page(host, "shop_web", page)?;
            }
            let images = project.ctl("image ls")?.ok()?;
            ensure!(images.contains("shop_web") && !images.contains("-hook-"), "{images}");
            let before = wait_for_page(host, "shop_web", "two")?;
            project.ctl("stack deploy --no-build shop")?.ok()?;
            ensure!(wait_for_page(host, "shop_web", "two")? == before, "--no-build replaced the task");
            Ok(())
        });
    }

    #[test]
    fn identity_file_in_a_context_is_reported_unless_ignored() {
        scenario(Setup::hosts(1), |w| {
            let host = w.host(1);
            let _engine = form_with_engine(w, &[], host)?;
            let project = web_project(w, host, 1)?;
            project.ctl("user create ci --role admin -o ci.key")?.ok()?;
            for (file, patterns, is_reported) in [
                (".dockerignore", "other", true),
                (".dockerignore", "*.key", false),
                ("Dockerfile.dockerignore", "other", true),
            ] {
                project.write(file, patterns)?;
                let deployed = project.ctl("stack deploy --dry-run shop")?;
                ensure!(
                    deployed.code == 0 && deployed.to_string().contains("ci.key") == is_reported,
                    "{deployed}"
                );
            }
            Ok(())
        });
    }
}
