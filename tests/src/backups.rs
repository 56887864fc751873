//! Backup repositories, and databases whose files are in a volume.

use crate::docker::{IMAGE, docker};
use crate::host::OUTSIDE;
use crate::{Host, Output, World, eventually};
use anyhow::{Context, Result};
use serde_json::json;
use std::fs;
use std::path::Path;

pub const PASSWORD: &str = "password-of-the-repository";
const S3_PORT: u16 = 8333;
pub const S3_ACCESS_KEY: &str = "test-access";
pub const S3_SECRET_KEY: &str = "test-secret";
/// Containers take the databases' programs and libraries from the machine.
const SYSTEM_PATHS: [&str; 4] = ["/usr", "/lib", "/lib64", "/etc/passwd"];

/// Runs a command as the owner of the database in `/data`.
const AS_OWNER: &str = "export PGDATA=/data PGUSER=test PGDATABASE=postgres PGHOST=${PGHOST:-127.0.0.1}
PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):/usr/bin:/bin
exec /usr/bin/setpriv --reuid=65534 --regid=65534 --clear-groups \"$@\"";
const POSTGRES: &str = "if ! test -e /data/PG_VERSION; then
  chown 65534:65534 /data; sh /scripts/pg initdb -U test --no-locale --no-sync --data-checksums
  echo host all all all trust >>/data/pg_hba.conf
fi
exec sh /scripts/pg postgres -h 0.0.0.0 -k ''";

pub struct Repository {
    pub location: String,
    /// The path of the file for `--backup-env`.
    pub credentials: String,
}

impl Repository {
    /// All hosts see it.
    pub fn directory(w: &World) -> Result<Self> {
        Self::new(w, w.dir().join("repository").display().to_string(), "")
    }

    /// Starts SeaweedFS outside the hosts. It ends with the world.
    pub fn s3(w: &World) -> Result<Self> {
        let dir = w.dir().join("s3");
        fs::create_dir(&dir)?;
        let users = json!({"identities": [{
            "name": "test",
            "actions": ["Admin", "Read", "Write", "List"],
            "credentials": [{"accessKey": S3_ACCESS_KEY, "secretKey": S3_SECRET_KEY}],
        }]});
        fs::write(dir.join("users.json"), users.to_string())?;
        let tools = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/tools/seaweedfs/bin");
        let weed = w
            .wire
            .sh(&format!("PATH=$PATH:{tools} command -v weed"))?
            .ok()
            .context("no weed; run `make full-packages`")?;
        let flags = format!(
            "-dir=. -ip={OUTSIDE} -master.volumeSizeLimitMB=256 -volume.max=32 -s3 -s3.config=users.json"
        );
        w.wire.sh(&format!("cd {}; setsid {weed} server {flags} >log 2>&1 &", dir.display()))?.ok()?;
        let url = format!("http://{OUTSIDE}:{S3_PORT}");
        eventually("the S3 server responds", || w.wire.sh(&format!("curl -s --noproxy '*' {url}"))?.ok())?;
        Self::new(
            w,
            format!("s3:{url}/backups"),
            &format!("AWS_ACCESS_KEY_ID={S3_ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={S3_SECRET_KEY}\n"),
        )
    }

    pub fn new(w: &World, location: String, variables: &str) -> Result<Self> {
        let credentials = w.dir().join("backup.env").display().to_string();
        fs::write(&credentials, format!("RESTIC_PASSWORD={PASSWORD}\n{variables}"))?;
        Ok(Self { location, credentials })
    }

    pub fn configure(&self, manager: &Host) -> Result<String> {
        manager
            .ctl(&format!("update --backup-repository {} --backup-env {}", self.location, self.credentials))?
            .ok()
    }

    /// The arguments of `swarmctl` that restore the cluster.
    pub fn restore(&self) -> String {
        format!("restore --repository {} --backup-env {}", self.location, self.credentials)
    }

    /// Runs plain restic. `rest` may continue the shell script.
    pub fn restic(&self, host: &Host, rest: &str) -> Result<Output> {
        host.sh(&format!("set -a; . {}; restic --no-cache -r {} {rest}", self.credentials, self.location))
    }
}

/// The bind mounts with which a container can run `sqlite3`, and PostgreSQL's programs as `sh /scripts/pg PROGRAM`.
pub fn program_mounts(w: &World) -> Result<Vec<String>> {
    let scripts = w.dir().join("scripts");
    if fs::create_dir(&scripts).is_ok() {
        fs::write(scripts.join("pg"), AS_OWNER)?;
        fs::write(scripts.join("postgres"), POSTGRES)?;
    }
    let system = SYSTEM_PATHS
        .into_iter()
        .filter(|path| Path::new(path).exists())
        .map(|path| format!("{path}:{path}:ro"));
    Ok(system.chain([format!("{}:/scripts:ro", scripts.display())]).collect())
}

/// The keys of a service that runs PostgreSQL on the volume `data`.
pub fn postgres_service(w: &World) -> Result<String> {
    Ok(format!(
        "image: {IMAGE}, command: [sh, -e, /scripts/postgres], stop_signal: SIGINT, volumes: [data:/data, {}], \
         healthcheck: {{test: [CMD, sh, /scripts/pg, pg_isready], interval: 2s, start_period: 2m}}",
        program_mounts(w)?.join(", ")
    ))
}

/// The ID of the running container of `shop_db`; empty if there is none.
pub fn database_container(host: &Host) -> Result<String> {
    docker(host, &["ps", "-q", "-f", "label=com.docker.swarm.service.name=shop_db"])?.ok()
}

pub fn in_database(host: &Host, script: &str) -> Result<String> {
    docker(host, &["exec", &database_container(host)?, "sh", "-ec", script])?.ok()
}

pub fn query(host: &Host, sql: &str) -> Result<String> {
    in_database(host, &format!("sh /scripts/pg psql -XqAt -v ON_ERROR_STOP=1 -c '{sql}'"))
}
