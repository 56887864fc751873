#!/usr/bin/env bash
# Prints the directory of a minimal Debian server for the tests of `swarmctl host`, and creates it on first use. The server has sshd, sudo
# and ufw. Its apt needs no network, and offers Docker, nftables, restic and wireguard-go. SERVER_SUITE chooses the release.
set -euo pipefail
suite=${SERVER_SUITE:-bookworm}
image=$(realpath -m "$(dirname "$0")/../target/tools/server-$suite")
mkdir -p "$image"
exec 9>"$image.lock"
flock 9

create() {
  rm -rf --one-file-system "$image"
  unshare --mount debootstrap --variant=minbase --include=systemd,dbus,openssh-server,sudo,ufw,iproute2,ca-certificates "$suite" "$image"
  local offered=$image/srv/packages
  mkdir -p "$offered/partial"
  local apt=(apt-get -qq -y -o "Dir=$image" -o "Dir::State::status=$image/var/lib/dpkg/status" -o APT::Sandbox::User=root)
  "${apt[@]}" update
  # Since trixie, Docker's client is a package of its own.
  local docker='?exact-name(docker.io)|?exact-name(docker-cli)'
  "${apt[@]}" -o "Dir::Cache::archives=$offered" install --download-only --no-install-recommends "$docker" nftables apparmor restic wireguard-go
  (cd "$offered" && dpkg-name ./*.deb && dpkg-scanpackages . >Packages)
  echo 'deb [trusted=yes] file:/srv/packages ./' >"$image/etc/apt/sources.list"
  rm -rf "$image"/var/cache/apt/archives/*.deb "$image"/var/lib/apt/lists/*
  echo force-unsafe-io >"$image/etc/dpkg/dpkg.cfg.d/tests"

  # The servers share this machine's kernel, so nothing may start at boot that would configure it.
  rm -r "$image"/{lib,etc}/systemd/system/{sysinit,timers,getty}.target.wants "$image"/lib/systemd/system/local-fs.target.wants 2>/dev/null || true
  chroot "$image" systemctl mask systemd-remount-fs systemd-sysctl systemd-modules-load apparmor getty.target e2scrub_reap
  chroot "$image" useradd --create-home admin
  echo 'admin ALL=(ALL) NOPASSWD: ALL' >"$image/etc/sudoers.d/admin"
  cp "$0" "$image.made-by"
}

if [ ! -d "$image/etc" ] || ! cmp -s "$0" "$image.made-by"; then
  rm -f "$image.made-by"
  create >&2
fi
echo "$image"
