//! A client on the last host, which is not in the cluster, deploys a stack that mounts files of its project.

mod slow {
    use super::super::{
        ADMIN, DEPLOY, MB, form_with_engine, join, scale, service, wait_for_page, write_services,
    };
    use crate::code;
    use anyhow::{Result, ensure};
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};
    use swarm_tests::docker::{Engine, IMAGE};
    use swarm_tests::project::Project;
    use swarm_tests::{Host, Setup, eventually, scenario};

    const PASSWORD: &str = "a-password-in-a-file";

    fn write_web(project: &Project<'_>, keys: &str) -> Result<()> {
        write_services(project, &[service("web", &format!("image: {IMAGE}, {keys}"))])
    }

    fn write_site(project: &Project<'_>) -> Result<()> {
        fs::create_dir(project.path("www"))?;
        project.write("www/index.html", PASSWORD)?;
        project.write("run.sh", "#!/bin/sh\nexec sleep 1000\n")?;
        Ok(fs::set_permissions(project.path("run.sh"), Permissions::from_mode(0o755))?)
    }

    fn count_trees(node: &Host) -> Result<usize> {
        Ok(node.sh("cat /proc/mounts")?.ok()?.lines().filter(|line| line.starts_with("swarmd-files")).count())
    }

    #[test]
    fn files_of_a_deployer_follow_its_releases_and_reach_a_new_node() {
        scenario(Setup::hosts(3), |w| {
            let [manager, late, client] = [1, 2, 3].map(|number| w.host(number));
            let _engine = form_with_engine(w, &[], manager)?;
            let project =
                Project::new(client, w.dir(), "web")?.connect(manager, "ci --role deployer --stack shop")?;
            write_site(&project)?;
            project.write_random("data", 50 * MB)?;
            write_web(
                &project,
                "command: /run.sh, volumes: ['./run.sh:/run.sh', './www:/www:ro', './data:/data'], tmpfs: /www/cache, \
                 pre_start: [{command: 'busybox test -s /data'}]",
            )?;
            project.ctl(DEPLOY)?.ok()?;
            let first = wait_for_page(manager, "shop_web", PASSWORD)?;
            let search =
                format!("zcat {}/images/*.gz | grep -ac {PASSWORD} || true", manager.state_dir().display());
            ensure!(manager.sh(&search)?.ok()? == "0", "the manager stores the files in clear text");
            project.ctl(DEPLOY)?.ok()?;
            ensure!(
                wait_for_page(manager, "shop_web", PASSWORD)? == first,
                "an unchanged deploy replaced the task"
            );

            project.write("www/index.html", "two")?;
            let plan = project.ctl(DEPLOY)?.ok()?;
            ensure!(plan.contains("~ service shop_web: contents of ./www\n"), "{plan}");
            wait_for_page(manager, "shop_web", "two")?;
            project.ctl("stack rollback shop")?.ok()?;
            wait_for_page(manager, "shop_web", PASSWORD)?;

            let _late_engine = Engine::start_on(late, w.dir())?;
            late.start()?;
            join(late, manager)?;
            scale(manager, 2)?;
            wait_for_page(late, "shop_web", PASSWORD)?;
            ensure!(count_trees(late)? == 3);
            project.ctl("stack rm shop")?.ok()?;
            eventually("the nodes have dropped the files", || {
                ensure!(count_trees(manager)? + count_trees(late)? == 0);
                Ok(())
            })
        });
    }

    #[test]
    fn unshippable_mounts_are_rejected_unless_the_node_has_them() {
        scenario(Setup::hosts(2), |w| {
            let manager = w.host(1);
            let project = Project::new(w.host(2), w.dir(), "web")?;
            let source = project.path("").display().to_string();
            manager
                .sh(&format!(
                    "mount -t tmpfs tmpfs {source} && cd {source} && mkdir www && echo own >www/index.html"
                ))?
                .ok()?;
            let _engine = form_with_engine(w, &[], manager)?;
            let project = project.connect(manager, ADMIN)?;
            write_site(&project)?;
            fs::create_dir(project.path("src"))?;
            project.write("src/main.py", "")?;
            fs::create_dir(project.path("keys"))?;
            fs::copy(project.path("../identity-h1"), project.path("keys/ci"))?;
            symlink("../tmp", project.path("link"))?;

            // The client has no engine, so a build would fail with another error.
            write_services(
                &project,
                &[service(
                    "web",
                    "build: ., volumes: ['./src:/a', './db.sqlite:/b', './link:/c:ro', './keys:/d:ro']",
                )],
            )?;
            let causes = [
                "compose.yaml:2",
                "./src",
                "`:ro`",
                "./db.sqlite",
                "leads out of the project",
                "identity file",
            ];
            project.ctl(DEPLOY)?.refused_naming(&[code::FAILED], &causes)?;
            ensure!(manager.ctl("service ls -q")?.ok()?.is_empty());

            write_web(&project, "command: /run.sh, volumes: ['./run.sh:/run.sh', './www:/www']")?;
            project.ctl(DEPLOY)?.ok()?;
            wait_for_page(manager, "shop_web", "own").map(drop)
        });
    }
}
