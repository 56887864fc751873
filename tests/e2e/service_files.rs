//! Tests secrets, configs and stacks with the real `docker` command and real engines.

use crate::services::{all_run, form, swarm};
use anyhow::{Result, ensure};
use std::fs;
use swarm_tests::docker::IMAGE;
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// What the secret contains. It must be nowhere on a disk, so the test itself only pipes it.
const SECRET: &str = "correct-horse-battery-staple";

/// Runs a shell script in the only container that runs on a host.
fn in_container(host: &Host, script: &str) -> Result<String> {
    let container = host.sh("docker ps -q")?.ok()?;
    host.sh(&format!("docker exec {} sh -c '{script}'", container.trim()))?.ok()
}

fn secret_is_on_no_disk(w: &World) -> Result<()> {
    let found = w.host(2).sh(&format!("grep -rlaF {SECRET} {}", w.dir().display()))?;
    // grep ends with 1 if it finds nothing, and with 2 after an error.
    ensure!(found.code == 1 && found.stdout.is_empty(), "{found}");
    Ok(())
}

#[test]
fn secrets_and_configs_reach_only_their_containers() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        let engines = form(w, 3)?;
        let (h1, h2) = (w.host(1), w.host(2));
        let create = format!(
            "set -e; printf {SECRET} | docker secret create tls_key -; printf plain | docker secret create plain -\n\
             echo welcome | docker config create motd -; docker config inspect --pretty motd\n\
             head -c 1023999 /dev/zero | docker config create largest -\n\
             docker service create --detach --name mail --user 1000:1000 --constraint node.hostname==h2 --restart-delay 1s \
             --secret source=tls_key,target=server.key,uid=1000,gid=1000,mode=0400 --secret plain \
             --config largest --config motd --config source=motd,target=/etc/mail/motd,mode=0440,gid=1000 {IMAGE} sleep 10000"
        );
        ensure!(swarm(h1, &create)?.ok()?.contains("welcome"));
        all_run(h1, "mail", 1)?;
        let files = "/run/secrets/plain /run/secrets/server.key /motd /etc/mail/motd";
        let show_files =
            format!("busybox stat -c \"%u %g %a\" {files}; cat {files}; busybox stat -c %s /largest");
        let expected =
            format!("0 0 444\n1000 1000 400\n0 0 444\n0 1000 440\nplain{SECRET}welcome\nwelcome\n1023999");
        let found = in_container(h2, &show_files)?;
        ensure!(found.trim() == expected, "{found}");
        let written = in_container(h2, "busybox id -u; (echo x >/run/secrets/server.key) 2>&1 || true")?;
        ensure!(written.starts_with("1000") && written.contains("Read-only"), "{written}");

        let refused = swarm(h1, "docker secret rm tls_key")?;
        let in_use = "secret 'tls_key' is in use by the following service: mail";
        ensure!(refused.stderr.contains(in_use), "{refused}");
        secret_is_on_no_disk(w)?;
        let shown = h2.sh("docker inspect $(docker ps -q)")?.ok()?;
        ensure!(!shown.contains(SECRET));
        ensure!(w.host(3).sh("ls /run/swarmd/task-files")?.code != 0, "h3 has no task");

        // The container starts again without managers, with the files that its host has.
        let first = h2.sh("docker ps -q")?.ok()?;
        h1.stop()?;
        h2.sh(&format!("docker kill {first}"))?.ok()?;
        eventually("the container starts again", || {
            ensure!(h2.sh("docker ps -q")?.ok()?.trim().len() == first.trim().len());
            let found = in_container(h2, &show_files)?;
            ensure!(found.trim() == expected, "{found}");
            Ok(())
        })?;
        h1.start()?;

        eventually("the manager answers", || swarm(h1, "docker service rm mail")?.ok())?;
        eventually("nothing is left", || {
            let left = h2.sh("docker ps -aq; ls /run/swarmd/task-files")?.ok()?;
            ensure!(left.trim().is_empty(), "{left}");
            Ok(())
        })?;
        swarm(h1, "set -e; docker secret rm tls_key plain; docker config rm motd largest; docker secret ls -q; docker config ls -q")?.ok()?;
        drop(engines);
        Ok(())
    });
}

/// A shop: two web servers in front of one database that keeps its data on one node.
const STACK: &str = r#"
version: "3.8"
services:
  web:
    image: busybox:test
    command: ["sh", "/app/start"]
    environment:
      DATABASE: db
    configs:
      - source: start
        target: /app/start
    networks: [front, back]
    ports: ["8080:80"]
    depends_on: [db]
    deploy:
      replicas: 2
      restart_policy: {condition: on-failure}
  db:
    image: busybox:test
    command: sh -c 'test -e /data/articles || cat /run/secrets/articles > /data/articles; exec httpd -f -p 5432 -h /data'
    secrets: [articles]
    volumes: ["data:/data"]
    networks: [back]
    deploy:
      placement:
        constraints: [node.labels.disk == ssd]
      resources:
        limits: {cpus: "0.50", memory: 64M}
configs:
  start:
    file: ./start.sh
secrets:
  articles:
    file: ./articles.txt
networks:
  front:
  back:
    driver: overlay
    internal: true
volumes:
  data:
"#;
/// The image's `wget` does not work, because a static program cannot load the libraries that look up names.
const START: &str = r#"mkdir -p /www/cgi-bin
cat > /www/cgi-bin/shop <<'PAGE'
#!/bin/sh
echo "Content-Type: text/plain"
echo
address=$(nslookup "$DATABASE" | busybox awk '/^Address/ { found = $2 } END { print found }')
echo "$(hostname): $(printf 'GET /articles HTTP/1.0\r\n\r\n' | nc -w 3 "$address" 5432 | busybox tail -n 1)"
PAGE
chmod +x /www/cgi-bin/shop
exec httpd -f -p 80 -h /www
"#;

#[test]
fn stack_with_secrets_and_configs_is_deployed_and_removed() {
    scenario(Setup::hosts(3), |w| {
        let _engines = form(w, 3)?;
        let (h1, dir) = (w.host(1), w.dir().join("shop"));
        fs::create_dir(&dir)?;
        for (name, text) in [("compose.yml", STACK), ("start.sh", START), ("articles.txt", "3 articles\n")] {
            fs::write(dir.join(name), text)?;
        }
        swarm(h1, "docker node update --label-add disk=ssd h2")?.ok()?;
        let deploy =
            format!("cd {} && docker stack deploy --resolve-image never -c compose.yml shop", dir.display());
        swarm(h1, &deploy)?.ok()?;
        all_run(h1, "shop_web", 2)?;
        let database = all_run(h1, "shop_db", 1)?;
        ensure!(database.iter().all(|task| task.contains(" h2 ")), "{database:?}");
        for host in w.hosts() {
            eventually("every node answers", || {
                let answer = host.sh("wget -qO- -T 5 http://127.0.0.1:8080/cgi-bin/shop")?.ok()?;
                ensure!(answer.trim().ends_with(": 3 articles"), "{answer}");
                Ok(())
            })?;
        }
        let containers = || -> Result<Vec<String>> {
            w.hosts().iter().map(|host| host.sh("docker ps -aq")?.ok()).collect()
        };
        let before = containers()?;
        swarm(h1, &deploy)?.ok()?;
        all_run(h1, "shop_web", 2)?;
        ensure!(containers()? == before, "a second deployment changes nothing");
        fs::write(dir.join("articles.txt"), "4 articles\n")?;
        swarm(h1, &deploy)?.ok()?;
        eventually("the database has the new secret", || {
            let database = "docker ps -q -f label=com.docker.swarm.service.name=shop_db";
            let found = w.host(2).sh(&format!("docker exec $({database}) cat /run/secrets/articles"))?;
            ensure!(found.ok()? == "4 articles");
            Ok(())
        })?;
        swarm(h1, "docker stack rm shop")?.ok()?;
        let left = "docker service ls -q; docker secret ls -q; docker config ls -q; docker network ls -q -f label=com.docker.stack.namespace=shop";
        let left = swarm(h1, left)?.ok()?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    });
}
