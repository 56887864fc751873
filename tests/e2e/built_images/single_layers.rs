//! Tests that the client reads only the layers that it needs from the user's engine.

mod slow {
    use super::super::{ADMIN, ANY_FAILURE, MB, form_with_engine, tags, wait_for_engine, web_project};
    use anyhow::{Result, ensure};
    use std::fs;
    use std::os::unix::fs::symlink;
    use swarm_tests::docker::{Engine, IMAGE, ImageStore};
    use swarm_tests::meter::Meter;
    use swarm_tests::project::{DOCKERFILE, Project};
    use swarm_tests::{Host, Setup, World, scenario};

    const DATA: u64 = 4 * MB;
    /// The build's own traffic and a small layer stay below this size, and the layer of BusyBox does not.
    const SMALL: u64 = MB / 2;
    const PUSH: &str = "image push --stack shop web";

    #[test]
    fn local_classic_store_sends_only_new_layers_and_keeps_its_images() {
        scenario(Setup::hosts(2), |w| {
            let (manager, client) = (w.host(1), w.host(2));
            let _node = form_with_engine(w, &[], manager)?;
            let engine = Engine::start_with_store(client, w.dir(), ImageStore::Classic)?;
            let admin = web_project(w, client, DATA)?.connect(manager, ADMIN)?;
            let deployer =
                Project::new(client, w.dir(), "ci")?.connect(manager, "ci --role deployer --stack shop")?;
            // One person has both identities.
            fs::create_dir(admin.path("../cache"))?;
            symlink(admin.path("../cache"), deployer.path("../cache"))?;
            admin.build("web")?;
            deployer.ctl(PUSH)?.ok()?;
            push_page(&admin, "compressed once")?;
            let before = (loopback_bytes(client)?, count_events(&engine, "save")?);
            push_page(&admin, "alone")?;
            // The engine has pushed this layer before, but no image of the deployer's stack has it.
            admin.write("page", "twice")?;
            admin.build("web")?;
            admin.ctl("image push web")?.ok()?;
            let pushed = deployer.ctl(PUSH)?;
            ensure!(pushed.to_string().contains("sent 1 of 3 layers"), "{pushed}");
            let received = loopback_bytes(client)? - before.0;
            ensure!(received < SMALL, "the engine sent {received} bytes");
            ensure!(count_events(&engine, "save")? == before.1, "the image was saved");
            check_foreign_program(&admin)?;

            admin.write("Dockerfile", DOCKERFILE)?;
            admin.write("page", "untagged")?;
            let id = admin.docker("buildx build --load --quiet .")?.ok()?;
            admin.ctl(&format!("image push --name web {id}"))?.ok()?;
            engine.docker(&format!("image inspect {id}"))?.ok()?;
            let left = (tags(&engine)?, admin.temporary_files()?);
            ensure!(left.0 == [IMAGE, "web:latest"] && left.1.is_empty(), "the client keeps {left:?}");
            Ok(())
        });
    }

    #[test]
    fn remote_containerd_store_sends_only_new_layers() {
        scenario(Setup::hosts(2), |w| {
            let (engine, project) = remote_engine(w, ImageStore::Containerd)?;
            let meter = Meter::new(w, engine.host, project.host)?;
            push_page(&project, "one")?;
            let before = meter.bytes()?;
            push_page(&project, "two")?;
            let received = meter.bytes()? - before;
            ensure!(received < SMALL || !engine.has_containerd_store()?, "the engine sent {received} bytes");
            check_foreign_program(&project)
        });
    }

    #[test]
    fn remote_classic_store_is_never_asked_to_push() {
        scenario(Setup::hosts(2), |w| {
            let (engine, project) = remote_engine(w, ImageStore::Classic)?;
            push_page(&project, "one")?;
            push_page(&project, "two")?;
            ensure!(count_events(&engine, "save")? == 2, "each push must save the image once");
            ensure!(!events(&engine, "tag")?.contains("127.0.0.1"), "the image was tagged for a push");
            Ok(())
        });
    }

    /// The engine is that of the only node, and the client is on the other host.
    fn remote_engine(w: &World, store: ImageStore) -> Result<(Engine<'_>, Project<'_>)> {
        let manager = w.host(1);
        let engine = Engine::start_with_store(manager, w.dir(), store)?;
        let url = format!("tcp://{}:2375", manager.ip);
        engine.stop()?;
        engine.start(&["-H", "unix:///run/docker.sock", "-H", &url, "--tls=false"])?;
        w.form_first(1, &[])?;
        wait_for_engine(manager, manager)?;
        Ok((engine, web_project(w, w.host(2), DATA)?.with_engine(url).connect(manager, ADMIN)?))
    }

    fn push_page(project: &Project<'_>, page: &str) -> Result<()> {
        project.write("page", page)?;
        project.build("web")?;
        project.ctl(PUSH)?.ok().map(drop)
    }

    /// New layers replace the command with a script whose interpreter is for another CPU.
    fn check_foreign_program(project: &Project<'_>) -> Result<()> {
        const S390X: &str = "\x7fELF\x02\x01............\x16\0";
        project.write("server", S390X)?;
        project.write("script", "#!/server")?;
        let lines = "COPY --chmod=755 server /\nCOPY --chmod=755 script /bin/busybox\n";
        project.write("Dockerfile", &format!("{DOCKERFILE}{lines}"))?;
        project.build("web")?;
        project.ctl(PUSH)?.refused_naming(ANY_FAILURE, &["/server", "s390x"]).map(drop)
    }

    fn events(engine: &Engine<'_>, action: &str) -> Result<String> {
        engine.docker(&format!("events --since 1h --until 0s --filter event={action}"))?.ok()
    }

    fn count_events(engine: &Engine<'_>, action: &str) -> Result<usize> {
        Ok(events(engine, action)?.lines().count())
    }

    fn loopback_bytes(host: &Host) -> Result<u64> {
        Ok(host.sh("cat /sys/class/net/lo/statistics/rx_bytes")?.ok()?.parse()?)
    }
}
