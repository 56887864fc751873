//! Tests who can reach backups and their credentials.

mod slow {
    use crate::code;
    use crate::volume_backups::{RARELY, backed_up, backup_ids, files_stack};
    use anyhow::ensure;
    use swarm_tests::backups::PASSWORD;
    use swarm_tests::project::Project;
    use swarm_tests::{Setup, scenario};

    #[test]
    fn deployer_reaches_only_its_own_backups_and_no_file_has_the_password() {
        scenario(Setup::hosts(2), |w| {
            let manager = w.host(1);
            let _cluster = backed_up(w, &files_stack(RARELY, "h2"))?;
            let user = |name: &str, role: &str| {
                Project::new(manager, w.dir(), name)?.connect(manager, &format!("{name} --role {role}"))
            };
            let own = user("own", "deployer --stack shop")?;
            own.ctl("volume backup shop_data")?.ok()?;
            own.ctl("volume restore shop_data --as shop_drill")?.ok()?;
            own.ctl("volume restore shop_data --as wiki_data")?.refused(&[code::REFUSED])?;
            own.ctl("stack backup shop")?.ok()?;
            own.ctl("stack restore shop --yes")?.ok()?;
            own.ctl(&format!("volume backups --remove {}", backup_ids(manager)?[0]))?
                .refused(&[code::REFUSED])?;
            own.ctl("update --backups pause")?.refused(&[code::REFUSED])?;
            own.ctl("node replace --yes h2 h1")?.refused(&[code::REFUSED])?;
            ensure!(!own.ctl("volume backups")?.ok()?.contains("cluster state"));

            let other = user("other", "deployer --stack wiki")?;
            ensure!(other.ctl("volume backups -q")?.ok()?.is_empty());
            let by_id = format!("restore shop_data --as wiki_data --at {}", backup_ids(manager)?[0]);
            for words in ["backup shop_data", "backups shop_data", "restore shop_data", &by_id] {
                other.ctl(&format!("volume {words}"))?.refused(&[code::NOT_FOUND])?;
            }
            for words in ["stack backup shop", "stack restore shop --yes"] {
                other.ctl(words)?.refused(&[code::NOT_FOUND])?;
            }
            user("viewer", "viewer")?.ctl("volume restore shop_data")?.refused(&[code::REFUSED])?;

            for host in w.hosts() {
                let found = host
                    .sh(&format!("grep -rlsD skip {PASSWORD} {} /run/swarmd", host.state_dir().display()))?;
                ensure!(found.stdout.is_empty() && !host.log().contains(PASSWORD), "{}", found.stdout);
            }
            Ok(())
        });
    }
}
