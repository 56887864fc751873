//! Tests `swarmctl stack`, alone and together with Docker's client.

use crate::code;
use crate::services::{form, swarm};
use crate::support::with_server;
use anyhow::{Result, ensure};
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use swarm_tests::docker::{Engine, IMAGE};
use swarm_tests::fix::run_as_operator;
use swarm_tests::space::Space;
use swarm_tests::{Host, Setup, eventually, scenario};

fn containers(host: &Host) -> Result<String> {
    host.sh("docker ps -q | sort")?.ok()
}

#[test]
fn port_with_an_address_is_open_only_there_even_after_updates() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let file = w.dir().join("compose.yml");
        let compose = format!(
            "version: '3.8'\nservices:\n  db:\n    image: {IMAGE}\n    init: true\n    ports: ['127.0.0.1:5432:80']\n    \
             command: [sh, -c, 'echo data >/tmp/index.html; exec httpd -f -h /tmp']\n    deploy: {{update_config: {{monitor: 1s}}}}\n"
        );
        std::fs::write(&file, compose)?;
        let is_bound = || {
            eventually("the port answers", || h1.sh("wget -qO- -T 2 http://127.0.0.1:5432")?.ok())?;
            let elsewhere = h1.sh(&format!("wget -qO- -T 2 http://{}:5432", h1.ip))?.ok();
            ensure!(elsewhere.is_err(), "the port is open at the node's address");
            let listed = h1.ctl("service ls")?.ok()?;
            ensure!(listed.contains("127.0.0.1:5432->80/tcp"), "{listed}");
            Ok(())
        };
        h1.ctl(&format!("stack deploy -c {} shop", file.display()))?.ok()?;
        is_bound()?;
        swarm(h1, &format!("docker stack deploy --resolve-image never -c {} shop", file.display()))?.ok()?;
        swarm(h1, "docker service update --force --no-resolve-image shop_db")?.ok()?;
        is_bound()
    });
}

#[test]
fn published_port_gives_an_internal_task_no_other_address_or_route() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let serve = "sh -c 'echo data >/tmp/index.html; exec httpd -f -h /tmp'";
        swarm(h1, "docker network create -d overlay --internal --subnet 10.9.0.0/24 back")?.ok()?;
        swarm(
            h1,
            &format!("docker service create -d --init --name db --network back -p 8080:80 {IMAGE} {serve}"),
        )?
        .ok()?;
        eventually("the port answers", || h1.sh(&format!("wget -qO- -T 2 http://{}:8080", h1.ip))?.ok())?;
        let inside = |command: &str| h1.sh(&format!("docker exec $(docker ps -q) busybox {command}"))?.ok();
        let (hosts, routes) = (inside("cat /etc/hosts")?, inside("ip route")?);
        ensure!(hosts.contains("10.9.0.") && !hosts.contains("10.0.0."), "{hosts}");
        ensure!(!routes.contains("default"), "{routes}");
        Ok(())
    });
}

#[test]
fn stack_is_deployed_in_order_and_goes_on_under_dockers_client() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let file = w.dir().join("compose.yml");
        let compose = format!(
            "version: '3.8'\nservices:\n  web:\n    image: {IMAGE}\n    command: sleep 1000\n    depends_on: [db]\n    \
             ports: ['8080:80']\n    environment: {{STAGE: '${{STAGE:-test}}'}}\n    deploy: {{replicas: 2, update_config: {{monitor: 1s}}}}\n  \
             db:\n    image: {IMAGE}\n    command: sleep 1000\n    volumes: ['data:/data']\n    secrets: [key]\n    \
             deploy: {{update_config: {{monitor: 1s}}}}\nvolumes: {{data: }}\nsecrets: {{key: {{file: ./key}}}}\n"
        );
        std::fs::write(&file, compose)?;
        std::fs::write(w.dir().join("key"), "opensesame")?;
        let deploy = format!("stack deploy -c {} shop", file.display());
        let shown = h1.ctl(&format!("stack deploy --dry-run -c {} shop", file.display()))?.ok()?;
        ensure!(shown.contains("+ secret shop_key") && shown.contains("+ service shop_web"), "{shown}");
        ensure!(h1.ctl("service ls -q")?.ok()?.is_empty(), "a dry run has made a service");
        let said = h1.ctl(&deploy)?.ok()?;
        ensure!(
            said.contains("shop_web   2 of 2 running") && said.contains("shop_db   1 of 1 running"),
            "{said}"
        );
        let before = containers(h1)?;
        ensure!(before.lines().count() == 3, "{before}");
        // No peer can reach a task's address on `ingress`, so its hostname must have only the other one.
        let listed =
            "for c in $(docker ps -q); do docker exec $c sh -c 'grep -c $(hostname) /etc/hosts'; done";
        let counts = h1.sh(listed)?.ok()?;
        ensure!(counts == "1\n1\n1", "{counts}");
        let traced = h1.ctl("trace shop_web.2 db")?.ok()?;
        ensure!(traced.contains("virtual address") && traced.contains("answered"), "{traced}");

        // Docker's client describes the same file in the same way, so nothing is replaced.
        swarm(
            h1,
            &format!("docker stack deploy --resolve-image never -c {} shop && sleep 2", file.display()),
        )?
        .ok()?;
        ensure!(containers(h1)? == before, "Docker's client has replaced containers");
        h1.ctl(&deploy)?.ok()?;
        ensure!(containers(h1)? == before, "the same file has replaced containers");

        let helper = w.dir().join("docker-credential-test");
        std::fs::write(
            &helper,
            "#!/bin/sh\ncat > asked; echo '{\"Username\": \"me\", \"Secret\": \"x\"}'\n",
        )?;
        std::fs::write(w.dir().join("config.json"), r#"{"credsStore": "test"}"#)?;
        let with_login = format!(
            "cd {1} || exit; chmod +x {0}; export DOCKER_CONFIG={1} PATH={1}:$PATH; swarmctl {deploy} --with-registry-auth && cat asked",
            helper.display(),
            w.dir().display()
        );
        let asked = run_as_operator(h1, &with_login)?.ok()?;
        ensure!(asked.ends_with("https://index.docker.io/v1/"), "{asked}");

        let listed = h1.ctl("stack ls --format {{.Name}}={{.Services}}")?.ok()?;
        ensure!(listed == "shop=2", "{listed}");
        h1.ctl("stack rm shop")?.ok()?;
        ensure!(containers(h1)?.is_empty() && h1.ctl("secret ls -q")?.ok()?.is_empty());
        h1.ctl("stack ps shop")?.refused_naming(&[code::NOT_FOUND], &["stack \"shop\" not found"]).map(drop)
    });
}

#[test]
fn failed_deployment_names_the_reason_and_what_depends_on_it() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let deploy = |text: &str| -> Result<_> {
            let file = w.dir().join("compose.yml");
            std::fs::write(&file, text)?;
            h1.ctl(&format!("stack deploy -c {} shop", file.display()))
        };
        let missing = deploy(&format!(
            "services: {{web: {{image: {IMAGE}, networks: [n], secrets: [s]}}}}\nnetworks: {{n: {{external: true}}}}\nsecrets: {{s: {{external: true}}}}"
        ))?;
        missing.refused_naming(
            &[code::FAILED],
            &["network \"n\" does not exist", "secret \"s\" does not exist"],
        )?;
        let migrate = format!(
            "migrate: {{image: {IMAGE}, command: \"sh -c 'echo no table; exit 3'\", deploy: {{mode: replicated-job, restart_policy: {{condition: none}}}}}}"
        );
        let web = format!(
            "web: {{image: {IMAGE}, depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}"
        );
        let failed = deploy(&format!("services:\n  {migrate}\n  {web}\n"))?;
        failed.refused_naming(
            &[code::FAILED],
            &["non-zero exit (3)", "no table", "\"shop_web\" was not changed"],
        )?;
        let services = h1.ctl("service ls --format {{.Name}}")?.ok()?;
        ensure!(services == "shop_migrate", "{services}");
        Ok(())
    });
}

#[test]
fn deployment_that_another_one_overtakes_fails() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let h1 = w.host(1);
        let deploy = |stack: &str, release: u8, check: &str| -> Result<_> {
            let file = w.dir().join(format!("release-{release}.yml"));
            let health = format!("healthcheck: {{test: '{check}', interval: 1s, retries: 999}}");
            let web =
                format!("image: {IMAGE}, command: sleep 999, environment: [RELEASE={release}], {health}");
            std::fs::write(&file, format!("services: {{web: {{{web}, stop_grace_period: 1s}}}}"))?;
            h1.ctl(&format!("stack deploy -c {} {stack}", file.display()))
        };
        let first = std::thread::scope(|scope| {
            let first = scope.spawn(|| deploy("shop", 1, "false"));
            eventually("the first deployment waits", || h1.ctl("service ps shop_web")?.ok())?;
            deploy("shop", 2, "true")?.ok()?;
            first.join().expect("the deployment does not panic")
        })?;
        first.refused_naming(&[code::FAILED], &["release 1 was superseded", "stack wait shop"])?;
        deploy("Shop", 2, "true")?
            .refused_naming(&[code::FAILED], &["stack \"shop\" already exists"])
            .map(drop)
    });
}

#[test]
fn stack_of_a_docker_swarm_moves_here() {
    scenario(Setup::hosts(1), |w| {
        let (h1, file) = (w.host(1), w.dir().join("compose.yml"));
        let engine = Engine::start_on(h1, w.dir())?;
        // Docker's swarm gets other ports, because swarmd needs the usual ones.
        let init =
            "swarm init --advertise-addr 10.88.0.1 --listen-addr 10.88.0.1:12377 --data-path-port 14789";
        engine.docker(init)?.ok()?;
        std::fs::write(w.dir().join("motd"), "hello\n")?;
        std::fs::write(
            &file,
            format!(
                "version: '3.8'\nservices:\n  web:\n    image: {IMAGE}\n    command: sh -c 'cat /motd; sleep 1000'\n    \
                 configs: [{{source: motd, target: /motd}}]\n    volumes: ['data:/data']\n    networks: [back]\n    \
                 deploy: {{replicas: 2, update_config: {{monitor: 1s}}}}\n\
                 networks: {{back: {{attachable: true}}}}\nvolumes: {{data: }}\nconfigs: {{motd: {{file: ./motd}}}}\n"
            ),
        )?;
        engine.docker(&format!("stack deploy --resolve-image never -c {} shop", file.display()))?.ok()?;
        let moved = w.dir().join("moved");
        let export = format!("stack export --from unix:///run/docker.sock {}", moved.display());
        let exported = h1.ctl(&export)?.ok()?;
        ensure!(exported.contains("shop_motd.config") && exported.contains("shop.yml"), "{exported}");
        engine.docker("swarm leave --force")?.ok()?;

        w.form(&[])?;
        eventually("the stack runs here", || {
            h1.ctl(&format!("stack deploy -c {}/shop.yml shop", moved.display()))?.ok()
        })?;
        let said = eventually("a container has written", || {
            let said = h1.ctl("service logs shop_web")?.ok()?;
            ensure!(said.contains("@h1 | hello"), "{said:?}");
            Ok(said)
        })?;
        ensure!(said.contains("shop_web.1@h1") || said.contains("shop_web.2@h1"), "{said}");
        let network = h1.ctl("network inspect --format {{.Attachable}} shop_back")?.ok()?;
        ensure!(network == "true", "{network}");
        Ok(())
    });
}

/// Responds like a registry that has one image.
fn answer(stream: &mut TcpStream, digest: &str) -> std::io::Result<()> {
    let (mut lines, mut first) = (BufReader::new(stream.try_clone()?), String::new());
    lines.read_line(&mut first)?;
    let mut line = String::new();
    // Skips the headers. The empty line that ends them has two bytes: CR and LF.
    while lines.read_line(&mut line)? > 2 {
        line.clear();
    }
    let kind = "application/vnd.docker.distribution.manifest";
    let platform = r#"{"architecture":"amd64","os":"linux"}"#;
    let image =
        format!(r#"{{"mediaType":"{kind}.v2+json","size":1,"digest":"{digest}","platform":{platform}}}"#);
    let body = format!(r#"{{"schemaVersion":2,"mediaType":"{kind}.list.v2+json","manifests":[{image}]}}"#);
    let head = format!(
        "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: {kind}.list.v2+json\r\nDocker-Content-Digest: {digest}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let body = if first.starts_with("HEAD") { "" } else { &body };
    stream.write_all(format!("{head}{body}").as_bytes())
}

#[test]
fn all_nodes_run_the_image_that_a_tag_meant_when_it_was_deployed() {
    scenario(Setup::hosts(1), |w| {
        let _engines = form(w, 1)?;
        let (h1, file, build) = (w.host(1), w.dir().join("compose.yml"), AtomicU8::new(1));
        let listener = Space::in_net(&h1.space.net(), || Ok(TcpListener::bind("127.0.0.1:5000")?))?;
        std::fs::write(&file, "services: {web: {image: '127.0.0.1:5000/web:1', deploy: {replicas: 0}}}")?;
        let deploy = |flags: &str| h1.ctl(&format!("stack deploy {flags} -c {} shop", file.display()))?.ok();
        let image = || {
            let format = "{{.Spec.TaskTemplate.ContainerSpec.Image}}";
            swarm(h1, &format!("docker service inspect --format {format} shop_web"))?.ok()
        };
        let respond =
            |stream: &mut TcpStream| answer(stream, &format!("sha256:{:064x}", build.load(Relaxed)));
        with_server(&listener, respond, || {
            deploy("")?;
            let first = image()?;
            ensure!(first == format!("127.0.0.1:5000/web:1@sha256:{:064x}", 1), "{first}");
            // The output marks a changed object with `~`.
            ensure!(!deploy("")?.contains('~'), "the same image counts as a change");
            build.store(2, Relaxed);
            ensure!(!deploy("--resolve-image changed")?.contains('~'), "the registry was asked");
            // A remote client gets the same result without an engine of its own.
            h1.ctl("user create --role admin --output /run/ci ci")?.ok()?;
            let remote = format!("-H tcp://{}:2377 --identity /run/ci", h1.ip);
            let said = h1.ctl(&format!("{remote} stack deploy -c {} shop", file.display()))?.ok()?;
            ensure!(said.contains("image 127.0.0.1:5000/web:1 has a new digest"), "{said}");
            h1.ctl("service update --image 127.0.0.1:5000/web:2 -e A=1 shop_web")?.ok()?;
            let updated = image()?;
            ensure!(updated == format!("127.0.0.1:5000/web:2@sha256:{:064x}", 2), "{updated}");
            let back = deploy("--dry-run")?;
            ensure!(back.contains("web:2 → 1") || back.contains("image 2 → 1"), "{back}");
            h1.ctl(&format!("{remote} service update --image 127.0.0.1:1/web:3 shop_web"))?.refused_naming(
                &[code::FAILED],
                &["cannot resolve image \"127.0.0.1:1/web:3\"", "--no-resolve-image"],
            )?;
            Ok(())
        })
    });
}
