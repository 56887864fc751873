//! Restores a backup, which has the records of images but not their layers, and runs the fixes that `doctor` names.

use super::{
    ADMIN, DEPLOY, MB, form_with_engine, scale, stop_and_prune, stored_files, wait_for_copies, wait_for_page,
    web_project,
};
use anyhow::{Result, ensure};
use swarm_health::commands;
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::{Fix, findings, text};
use swarm_tests::project::Project;
use swarm_tests::{Host, Setup, World, eventually, scenario};

#[test]
fn doctor_names_images_after_a_restore_and_uploading_fixes_them() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let (old, node, new) = (w.host(1), w.host(2), w.host(3));
        let engine = form_with_engine(w, &["worker"], node)?;
        let _builder = Engine::start_on(new, w.dir())?;
        let project = web_project(w, new, 4 * MB)?.connect(old, ADMIN)?;
        project.ctl(DEPLOY)?.ok()?;
        project.ctl(&format!("image push --name tool {IMAGE}"))?.ok()?;
        let container = wait_for_page(node, "shop_web", "one")?;
        let files = back_up(w, old, &project)?;
        old.kill()?;

        new.start()?;
        new.ctl(&format!("restore {files}"))?.ok()?;
        node.ctl(&format!("rejoin {}:2377", new.ip))?.ok()?;
        new.ctl(&format!("node update --availability drain {}", new.name))?.ok()?;
        eventually("the node has rejoined", || {
            let nodes = new.nodes()?;
            ensure!(nodes.iter().any(|row| row.hostname == node.name && row.status == "Ready"), "{nodes:?}");
            Ok(())
        })?;
        let lost = Fix::new("image-missing", commands::push_image(Some("shop"))).find(new)?;
        ensure!(text(&lost, "What").contains("shop/web@"), "{lost}");
        let words = &[("NAME", "tool"), ("IMAGE", IMAGE)];
        Fix { words, ..Fix::new("image-missing", commands::push_image(None)) }.run(new, new)?;
        new.ctl("update --scheduling resume")?.ok()?;
        project.connect(new, "second --role admin")?.ctl(DEPLOY)?.ok()?;
        wait_for_copies(new, 1)?;
        wait_until_gone(new, "image-missing")?;
        ensure!(wait_for_page(node, "shop_web", "one")? == container, "the running task was replaced");
        stop_and_prune(new, &engine)?;
        scale(new, 1)?;
        wait_for_page(node, "shop_web", "one")?;
        check_full_storage(new)
    });
}

#[test]
fn images_survive_a_forced_leave_and_a_restore_but_not_an_init() {
    scenario(Setup::hosts(1), |w| {
        let host = w.host(1);
        let _engine = form_with_engine(w, &[], host)?;
        let project = web_project(w, host, MB)?;
        project.ctl(&format!("image push --name tool {IMAGE}"))?.ok()?;
        let files = back_up(w, host, &project)?;
        let left = host.ctl("leave --force")?;
        ensure!(left.stderr.contains("may hold the last copies of images"), "{}", left.stderr);
        left.ok()?;
        host.ctl(&format!("restore {files}"))?.ok()?;
        wait_for_copies(host, 1)?;
        host.ctl("leave --force")?.ok()?;
        host.ctl(&format!("init --advertise-addr {}", host.ip))?.ok()?;
        ensure!(stored_files(host)?.is_empty(), "the new cluster has inherited images");
        Ok(())
    });
}

/// Returns the arguments of `restore`.
fn back_up(w: &World, manager: &Host, project: &Project<'_>) -> Result<String> {
    project.write("../passphrase", "correct horse battery\n")?;
    let files = format!(
        "--passphrase-file {} {}",
        project.path("../passphrase").display(),
        w.dir().join("backup").display()
    );
    manager.ctl(&format!("backup {files}"))?.ok()?;
    Ok(files)
}

fn check_full_storage(manager: &Host) -> Result<()> {
    let code = "image-storage-nearly-full";
    manager.ctl("update --image-storage 4MiB")?.ok()?;
    Fix { words: &[("SIZE", "1GiB")], ..Fix::new(code, commands::raise_image_storage()) }
        .run(manager, manager)?;
    wait_until_gone(manager, code)
}

fn wait_until_gone(manager: &Host, code: &str) -> Result<()> {
    eventually(&format!("{code} is gone"), || {
        let all = findings(manager)?;
        ensure!(all.iter().all(|one| text(one, "Code") != code), "{all:#?}");
        Ok(())
    })
}
