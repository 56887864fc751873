#!/usr/bin/env bash
# unpack-docker.sh DIR [SUITE]: unpacks the Docker engine, client and buildx of a Debian suite (default: testing) into DIR without installing them.
# Put DIR/bin first in PATH to use them. They use the host's runc, because newer builds of runc need a newer libc.
set -euo pipefail
mkdir -p "${1:?usage: unpack-docker.sh DIR [SUITE]}"
dir=$(realpath "$1") suite=${2:-testing}
rm -rf "${dir:?}"/{apt,bin,debs,root}
mkdir -p "$dir"/{apt/lists/partial,bin,debs}

# A private apt configuration with the host's mirror leaves the host's package lists alone.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sort -u | sed -n 1p)
[ -n "$mirror" ] || { echo "no Debian mirror found; run apt-get update first" >&2; exit 1; }
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$dir/apt/sources.list"
apt=(apt-get -qq -o "Dir::Etc::sourcelist=$dir/apt/sources.list" -o Dir::Etc::sourceparts=/dev/null
  -o "Dir::State::lists=$dir/apt/lists" -o "Dir::Cache=$dir/apt" -o APT::Sandbox::User=root)
"${apt[@]}" update
(cd "$dir/debs" && "${apt[@]}" download docker.io docker-cli containerd docker-buildx)

for deb in "$dir"/debs/*.deb; do dpkg-deb -x "$deb" "$dir/root"; done
rm -rf "${dir:?}"/{apt,debs}
for binary in bin/docker bin/containerd bin/containerd-shim-runc-v2 sbin/docker-proxy sbin/dockerd libexec/docker/cli-plugins/docker-buildx; do
  ln -s "../root/usr/$binary" "$dir/bin/"
done
"$dir/bin/dockerd" --version
