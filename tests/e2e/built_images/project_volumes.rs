//! A client on the last host, which is not in the cluster, deploys a stack that writes to directories of its project.

mod slow {
    use super::super::{ADMIN, DEPLOY, form_with_engine, service, wait_for_page, write_services};
    use crate::code;
    use anyhow::{Context, Result, ensure};
    use std::fs;
    use swarm_tests::docker::{Engine, IMAGE, docker};
    use swarm_tests::project::Project;
    use swarm_tests::{Host, Setup, World, scenario};

    /// The node cannot see the project's files.
    fn form<'w>(w: &'w World, node: &'w Host, user: &str) -> Result<(Engine<'w>, Project<'w>)> {
        let project = Project::new(w.host(2), w.dir(), "web")?;
        node.sh(&format!("mount -t tmpfs tmpfs {}", project.path("").display()))?.ok()?;
        let engine = form_with_engine(w, &[], node)?;
        Ok((engine, project.connect(node, user)?))
    }

    fn sleeper(name: &str, keys: &str) -> String {
        service(name, &format!("image: {IMAGE}, command: 'sleep 1000', {keys}"))
    }

    fn has_subpaths(node: &Host) -> Result<bool> {
        Ok(docker(node, &["version", "-f", "{{.Server.APIVersion}}"])?.ok()?.as_str() >= "1.45")
    }

    fn run(node: &Host, service: &str, script: &str) -> Result<String> {
        let id = docker(node, &["ps", "-q", "-f", &format!("name=shop_{service}")])?.ok()?;
        docker(node, &["exec", &id, "/bin/busybox", "sh", "-c", script])?.ok()
    }

    #[test]
    fn nested_directories_are_shared_and_writable_and_stay_volumes() {
        scenario(Setup::hosts(2), |w| {
            let node = w.host(1);
            let (_engine, project) = form(w, node, "ci --role deployer --stack shop")?;
            fs::create_dir_all(project.path("store/cache"))?;
            project.write("store/cache/.gitkeep", "")?;
            let add_user = "echo app:x:70:70::/:/bin/sh >/etc/passwd";
            docker(node, &["run", "--name", "base", "--network", "none", IMAGE, "sh", "-c", add_user])?
                .ok()?;
            docker(node, &["commit", "--change", "USER app", "base", "app:test"])?.ok()?;
            let services = [
                sleeper("web", "user: '33:33', volumes: ['./store/www:/www']"),
                service("worker", "image: 'app:test', command: 'sleep 1000', volumes: ['./store:/data']"),
                sleeper("backup", "volumes: ['./store:/data:ro']"),
            ];
            write_services(&project, &services)?;
            project.ctl(DEPLOY)?.ok()?;
            run(node, "web", "echo one >/www/index.html")?;
            run(node, "worker", "busybox cp /data/www/index.html /data/cache/a && echo >/data/b")?;
            let volumes = node.ctl("volume ls -q")?.ok()?;
            ensure!(volumes.contains("shop_dir.store.www") != has_subpaths(node)?, "{volumes}");
            ensure!(run(node, "backup", "busybox cat /data/cache/a")? == "one");
            let first = wait_for_page(node, "shop_web", "one")?;

            project.write("store/stale", "")?;
            project.ctl(DEPLOY)?.ok()?;
            ensure!(
                wait_for_page(node, "shop_web", "one")? == first,
                "an unchanged deploy replaced the task"
            );
            project.ctl("stack rm shop")?.ok()?;
            project.ctl(DEPLOY)?.ok()?;
            wait_for_page(node, "shop_web", "one").map(drop)
        });
    }

    #[test]
    fn directory_with_files_deploys_after_the_suggested_import() {
        scenario(Setup::hosts(2), |w| {
            let node = w.host(1);
            let (_engine, project) = form(w, node, ADMIN)?;
            fs::create_dir(project.path("site"))?;
            project.write("site/index.html", "one")?;
            write_services(&project, &[sleeper("web", "volumes: ['./site:/www']")])?;
            let rejected = project.ctl(DEPLOY)?;
            let import = rejected.stderr.split('`').find_map(|quoted| quoted.split_once("volume import"));
            let import = format!("volume import{}", import.context("no command")?.1);
            rejected.refused_naming(&[code::FAILED], &["./site", "`:ro`"])?;
            project.ctl(&import)?.ok()?;
            project.ctl(DEPLOY)?.ok()?;
            wait_for_page(node, "shop_web", "one").map(drop)
        });
    }
}
