//! Runs an ACME CA (pebble) and the hosts' name server (pebble-challtestsrv) on the wire. Both end with the world.

use crate::eventually;
use crate::host::{Host, OUTSIDE};
use crate::http::Site;
use crate::world::World;
use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

const ACME_PORT: u16 = 14000;
const CA_MANAGEMENT: &str = "127.0.0.1:15000";
const DNS_MANAGEMENT: &str = "127.0.0.1:8055";
const NEW_CERTIFICATE: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90";
/// By default pebble delays validations and rejects some nonces, at random.
const PREDICTABLE: &str = "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0";

pub struct Pebble<'w> {
    world: &'w World,
    dir: PathBuf,
}

/// A certificate and its key, as PEM.
pub struct KeyPair {
    pub certificate: String,
    pub key: String,
}

impl<'w> Pebble<'w> {
    /// The CA issues certificates with this lifetime.
    pub fn start(world: &'w World, lifetime: Duration) -> Result<Self> {
        let pebble = Self { world, dir: world.dir().join("pebble") };
        fs::create_dir(&pebble.dir)?;
        pebble.sh(&format!("{NEW_CERTIFICATE} -subj /CN=private -keyout private.key -out private.pem"))?;
        pebble.sign("server", &format!("IP:{OUTSIDE},IP:127.0.0.1"))?;
        let config = json!({"pebble": {
            "listenAddress": format!("{OUTSIDE}:{ACME_PORT}"),
            "managementListenAddress": CA_MANAGEMENT,
            "certificate": "server.pem",
            "privateKey": "server.key",
            "httpPort": 80,
            "tlsPort": 443,
            "certificateValidityPeriod": lifetime.as_secs(),
        }});
        fs::write(pebble.dir.join("config.json"), config.to_string())?;
        pebble.sh(&format!(
            "setsid pebble-challtestsrv -dns01 {OUTSIDE}:53 -management {DNS_MANAGEMENT} \
               -http01 '' -https01 '' -tlsalpn01 '' -defaultIPv4 '' -defaultIPv6 '' >dns.log 2>&1 &
             {PREDICTABLE} setsid pebble -config config.json -dnsserver {OUTSIDE}:53 >ca.log 2>&1 &"
        ))?;
        let fetch = format!(
            "curl -sSf --noproxy '*' --cacert private.pem https://{CA_MANAGEMENT}/roots/0 -o root.pem"
        );
        eventually("pebble responds", || pebble.sh(&fetch)).with_context(|| pebble.log())?;
        Ok(pebble)
    }

    pub fn directory_url() -> String {
        format!("https://{OUTSIDE}:{ACME_PORT}/dir")
    }

    /// Makes this the CA of the manager's cluster.
    pub fn configure(&self, manager: &Host) -> Result<()> {
        let root = self.private_root();
        let flags = format!("--acme-directory {} --acme-root {}", Self::directory_url(), root.display());
        manager.ctl(&format!("update {flags} --acme-email ops@example.test"))?.ok().map(drop)
    }

    /// A site at this host, for a client outside of the cluster that trusts this CA.
    pub fn site(&self, name: &str, host: &Host) -> Result<Site> {
        let address = SocketAddr::new(host.ip.parse()?, 443);
        Ok(Site { net: self.world.wire.net(), address, name: name.to_owned(), root: self.root() })
    }

    /// The root of the certificates that pebble issues.
    pub fn root(&self) -> PathBuf {
        self.dir.join("root.pem")
    }

    /// The root of pebble's own server certificate, and of the results of [`Pebble::sign`].
    pub fn private_root(&self) -> PathBuf {
        self.dir.join("private.pem")
    }

    /// Makes a certificate without ACME. `names` is for example `DNS:*.example.test`.
    pub fn sign(&self, file: &str, names: &str) -> Result<KeyPair> {
        self.sh(&format!(
            "{NEW_CERTIFICATE} -subj /CN={file} -CA private.pem -CAkey private.key -keyout {file}.key -out {file}.pem \
             -addext basicConstraints=CA:FALSE -addext 'subjectAltName={names}'"
        ))?;
        let read = |extension: &str| fs::read_to_string(self.dir.join(format!("{file}.{extension}")));
        Ok(KeyPair { certificate: read("pem")?, key: read("key")? })
    }

    /// Replaces the A records of a name. Pebble validates at the first address.
    pub fn set_addresses(&self, name: &str, addresses: &[&str]) -> Result<()> {
        eventually("the name server responds", || self.change_dns("clear-a", &json!({"host": name})))?;
        self.change_dns("add-a", &json!({"host": name, "addresses": addresses}))
    }

    pub fn orders(&self) -> usize {
        self.log().matches("Added order").count()
    }

    /// The number of validations that have begun.
    pub fn validations(&self) -> usize {
        self.log().matches("Pulled a task from the Tasks queue").count()
    }

    pub fn issued(&self) -> usize {
        self.log().matches("Issued certificate serial").count()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.join("ca.log")).unwrap_or_default()
    }

    fn change_dns(&self, action: &str, body: &Value) -> Result<()> {
        self.sh(&format!("curl -sSf --noproxy '*' -d '{body}' http://{DNS_MANAGEMENT}/{action}"))
    }

    fn sh(&self, script: &str) -> Result<()> {
        self.world.wire.sh(&format!("cd {} || exit\n{script}", self.dir.display()))?.ok().map(drop)
    }
}
