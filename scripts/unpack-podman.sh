#!/usr/bin/env bash
# unpack-podman.sh DIR [SUITE]: unpacks Podman, netavark and aardvark-dns of a Debian suite (default: trixie) into DIR/bin without installing
# them. The tests use them if PODMAN_DIR is DIR. They load the suite's libc from DIR, so DIR cannot be moved.
set -euo pipefail
mkdir -p "${1:?usage: unpack-podman.sh DIR [SUITE]}"
dir=$(realpath "$1") suite=${2:-trixie}
rm -rf "${dir:?}"/{apt,bin,root}
mkdir -p "$dir"/{apt/lists/partial,apt/archives/partial,bin}

# A private apt configuration with the host's mirror leaves the host's package lists alone. With an empty status, apt downloads all libraries.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sort -u | sed -n 1p)
[ -n "$mirror" ] || { echo "no Debian mirror found; run apt-get update first" >&2; exit 1; }
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$dir/apt/sources.list"
apt=(apt-get -qq -o "Dir::Etc::sourcelist=$dir/apt/sources.list" -o Dir::Etc::sourceparts=/dev/null
  -o "Dir::State::lists=$dir/apt/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$dir/apt" -o APT::Sandbox::User=root)
"${apt[@]}" update
"${apt[@]}" install --download-only --no-install-recommends podman crun netavark aardvark-dns patchelf

for deb in "$dir"/apt/archives/*.deb; do dpkg-deb -x "$deb" "$dir/root"; done
rm -rf "${dir:?}/apt"

# Podman and crun execute /proc/self/exe, which would be the loader if a wrapper script started them. So the binaries get the loader's path.
libraries=$(dirname "$dir"/root/usr/lib/*/libc.so.6)
loader=$(echo "$libraries"/ld-linux-*.so.*)
patchelf=("$loader" --library-path "$libraries" "$dir/root/usr/bin/patchelf")
for binary in bin/podman bin/conmon bin/crun lib/podman/netavark lib/podman/aardvark-dns; do
  # patchelf 0.18 corrupts Go binaries unless it makes the changes separately and in this order.
  "${patchelf[@]}" --force-rpath --set-rpath "$libraries" "$dir/root/usr/$binary"
  "${patchelf[@]}" --set-interpreter "$loader" "$dir/root/usr/$binary"
  "$dir/root/usr/$binary" --version | sed -n 1p
  ln -s "../root/usr/$binary" "$dir/bin/"
done
