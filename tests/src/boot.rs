//! Boots systemd on a test host, which then runs the daemon from the unit file that is shipped.

use crate::control_group::ControlGroup;
use crate::host::{Host, binary};
use crate::poll::eventually;
use crate::run::{COMMAND_LIMIT, Output, run};
use crate::space::DEFAULT_ACME_DIRECTORY;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const SHIPPED_UNITS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/systemd");
const SERVER_IMAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/server-image.sh");
/// The first use downloads the system.
const IMAGE_LIMIT: Duration = Duration::from_secs(400);
/// Targets that a unit depends on by default. They are empty here.
const TARGETS: [&str; 4] = ["sysinit.target", "basic.target", "shutdown.target", "network-online.target"];

/// The files that systemd finds on a booted host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum System {
    /// The files of the machine, and the unit that is shipped.
    Unit,
    /// A copy-on-write file system, in which packages can be installed.
    Packages,
    /// A Debian of its own, with sshd and without swarmd.
    Server,
}

/// Runs `INIT` as process 1 of another process namespace, in a control group of its own.
const BOOT: &str = r#"
set -e
mkdir /run/groups
mount -t cgroup2 cgroup2 /run/groups
mkdir "/run/groups/$GROUP"
echo 0 >"/run/groups/$GROUP/cgroup.procs"
setsid unshare --pid --fork --kill-child --mount --cgroup --mount-proc sh -c "$INIT" </dev/null >"$LOG" 2>&1 &
"#;

/// Hides the directories of the machine to which systemd and the daemon would write, and starts systemd.
const INIT: &str = r#"
set -e
mount --make-rshared /
mount -t tmpfs tmpfs /run
mkdir /run/lock /run/netns
eval "$FILES"
# Not `uninitialized`: systemd would then enable all units, in the machine's own /etc.
tr -d - </proc/sys/kernel/random/uuid >/run/machine-id
mount --bind /run/machine-id /etc/machine-id
hostname >/run/hostname
[ ! -e /etc/hostname ] || mount --bind /run/hostname /etc/hostname
mount -t cgroup2 cgroup2 /sys/fs/cgroup
exec env -i PATH="$PATH" container=test SYSTEMD_UNIT_PATH="$UNITS" SYSTEMD_GENERATOR_PATH=/none \
  /lib/systemd/systemd --system --unit=basic.target --log-target=null --show-status=no
"#;

const SHARED_FILES: &str = "mount -t tmpfs tmpfs /var/lib";

/// Changes to /usr, /etc and dpkg's database go to /run/files and disappear with the host. The machine's own units
/// are hidden, so that they do not start here.
const OWN_FILES: &str = r#"
own() {
  mkdir -p "/run/files$2" "/run/work$2"
  mount -t overlay overlay -o "lowerdir=$1,upperdir=/run/files$2,workdir=/run/work$2" "$2"
}
resolvers=$(cat /etc/resolv.conf)
mkdir /run/dpkg
mount --bind /var/lib/dpkg /run/dpkg
own /usr /usr
own /etc /etc
for directory in /var/lib /var/cache /var/log /usr/lib/systemd/system /etc/systemd/system; do mount -t tmpfs tmpfs "$directory"; done
mkdir /var/lib/dpkg
own /run/dpkg /var/lib/dpkg
rm -f /etc/resolv.conf /usr/sbin/policy-rc.d
echo "$resolvers" >/etc/resolv.conf
"#;
const INSTALLED_UNITS: &str = "/etc/systemd/system:/usr/lib/systemd/system";

impl Host {
    /// Starts systemd, but not yet the daemon. From now on, everything done on this host happens in systemd's
    /// namespaces.
    pub fn boot(&mut self, system: System) -> Result<()> {
        let mut boot = self.space.command("sh");
        match system {
            System::Unit => {
                boot.env("INIT", INIT).env("FILES", SHARED_FILES).env("UNITS", self.units(system)?)
            }
            System::Packages => {
                let units = format!("{}:{INSTALLED_UNITS}", self.units(system)?.display());
                boot.env("INIT", INIT).env("FILES", OWN_FILES).env("UNITS", units)
            }
            System::Server => {
                let image = run(Command::new(SERVER_IMAGE), IMAGE_LIMIT)?.ok()?;
                boot.env("INIT", include_str!("server.sh"))
                    .env("IMAGE", image.trim())
                    .env("DISK", self.log_path().with_file_name("disk"))
            }
        };
        boot.args(["-c", BOOT]).env("LOG", self.log_path());
        let group = self.group.insert(ControlGroup(format!("swarm-{}-{}", self.space.mark(), self.name)));
        boot.env("GROUP", &group.0);
        run(boot, COMMAND_LIMIT)?.ok()?;
        self.space.enter("systemd").with_context(|| self.log_end(10))?;
        eventually("systemd is ready", || self.systemctl("is-active basic.target")?.ok()).map(drop)
    }

    pub fn systemctl(&self, words: &str) -> Result<Output> {
        self.sh(&format!("systemctl {words}"))
    }

    /// Writes the units: the daemon's unit with the program under test, unless a package brings it, and drop-ins
    /// that send its log to this host's log file and replace the default CA.
    fn units(&self, system: System) -> Result<PathBuf> {
        let units = self.log_path().with_file_name("units");
        fs::create_dir_all(units.join("swarmd.service.d"))?;
        for target in TARGETS {
            fs::write(units.join(target), "[Unit]\nDefaultDependencies=no\n")?;
        }
        if system == System::Unit {
            for name in ["swarmd.service", "swarmd-standby.service"] {
                let unit = fs::read_to_string(format!("{SHIPPED_UNITS}/{name}")).context(name)?;
                ensure!(unit.contains("\nExecStart=/usr/local/bin/swarmd "), "{name} starts something else");
                let daemon = format!("{} {}", binary("swarmd")?, self.default_flag.unwrap_or_default());
                fs::write(units.join(name), unit.replace("/usr/local/bin/swarmd", &daemon))?;
            }
        }
        let log = self.log_path();
        let log = format!("[Service]\nStandardOutput=append:{0}\nStandardError=append:{0}\n", log.display());
        fs::write(units.join("swarmd.service.d/log.conf"), log)?;
        let (name, url) = DEFAULT_ACME_DIRECTORY;
        fs::write(
            units.join("swarmd.service.d/acme.conf"),
            format!("[Service]\nEnvironment={name}={url}\n"),
        )?;
        Ok(units)
    }
}
