#!/usr/bin/env bash
# build.sh [deb] [rpm] [tar]: builds these swarmd packages in target/package. Without arguments, all three.
#   SWARM_BIN_DIR=DIR      package the binaries in DIR instead of building them
#   SWARM_PACKAGE_DIR=DIR  put the packages there
#   DEBFULLNAME, DEBEMAIL  the maintainer of the .deb package
#
# The same file tree is packed three times, with dpkg-deb, rpmbuild and tar, in seconds. cargo-deb and cargo-generate-rpm
# would have to be compiled for minutes first, and each needs its own list of the same files.
set -euo pipefail
cd "$(dirname "$0")/../.."
here=deploy/package
kinds=${*:-deb rpm tar}
out=${SWARM_PACKAGE_DIR:-${CARGO_TARGET_DIR:-target}/package}
die() { echo "package: $*" >&2; exit 1; }

needed=(binutils)
for kind in $kinds; do
  case $kind in
    deb | tar) ;;
    rpm) needed+=(rpm) ;;
    *) die "$kind is not deb, rpm or tar" ;;
  esac
done
deploy/packages.sh "${needed[@]}"

SWARM_BIN_DIR=${SWARM_BIN_DIR:-$($here/compile.sh)}
for program in swarmd swarmctl swarm-cni; do
  [ -x "$SWARM_BIN_DIR/$program" ] || die "no $program in $SWARM_BIN_DIR"
done
version=$("$SWARM_BIN_DIR/swarmd" --version | cut -d' ' -f2)
machine=$(uname -m)
maintainer="${DEBFULLNAME:-swarmd} <${DEBEMAIL:-swarmd@example.org}>"
architecture=$(dpkg --print-architecture)
# The newest version of the C library that any binary needs.
glibc=$(objdump -T "$SWARM_BIN_DIR"/{swarmd,swarmctl,swarm-cni} | grep -o 'GLIBC_[0-9.]*' | sort -Vu | tail -n 1)
glibc=${glibc#GLIBC_}
# With a fixed date, the same commit gives the same packages.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y Cargo.lock)}
export SOURCE_DATE_EPOCH

mkdir -p "$out"
out=$(cd "$out" && pwd)
work=$(mktemp -d "${TMPDIR:-/tmp}/swarm-package.XXXXXX")
trap 'rm -rf "$work"' EXIT
umask 022
tree=$work/tree
symbols=$work/symbols

# program NAME PATH: installs a binary without its symbols. Those go to the path where gdb and backtraces look
# for it.
program() {
  local to=$tree/$2 debug=$symbols/usr/lib/debug/$2.debug
  mkdir -p "$(dirname "$to")" "$(dirname "$debug")"
  objcopy --only-keep-debug "$SWARM_BIN_DIR/$1" "$debug"
  chmod 644 "$debug"
  objcopy --strip-all --add-gnu-debuglink="$debug" "$SWARM_BIN_DIR/$1" "$to"
  chmod 755 "$to"
}

# text FROM PATH: installs a file that every user may read.
text() { install -D -m 644 "$1" "$tree/$2"; }

# unit NAME: installs a systemd unit, with the paths of the package.
unit() {
  sed 's|^ExecStart=/usr/local/bin/swarmd |ExecStart=/usr/bin/swarmd --config /etc/swarmd/swarmd.toml |' \
    "deploy/systemd/$1" >"$work/unit"
  grep -q '^ExecStart=/usr/bin/swarmd --config ' "$work/unit" || die "$1 starts something else than expected"
  text "$work/unit" "usr/lib/systemd/system/$1"
}

stage() {
  program swarmd usr/bin/swarmd
  program swarmctl usr/bin/swarmctl
  # One binary serves both kinds of container runtimes. It detects which one calls it.
  program swarm-cni usr/lib/cni/swarm
  mkdir -p "$tree/usr/lib/netavark"
  ln -s ../cni/swarm "$tree/usr/lib/netavark/swarm"

  text $here/swarmd.toml etc/swarmd/swarmd.toml
  text $here/firewalld.xml usr/lib/firewalld/services/swarmd.xml
  text $here/modules.conf usr/lib/modules-load.d/swarmd.conf
  unit swarmd.service
  unit swarmd-standby.service
  # Docker starts the standby even where swarmd is disabled. As a file of the package, the link also follows upgrades and downgrades.
  mkdir "$tree/usr/lib/systemd/system/docker.service.wants"
  ln -s ../swarmd-standby.service "$tree/usr/lib/systemd/system/docker.service.wants/"

  local shell share=$tree/usr/share
  for shell in bash zsh fish; do "$SWARM_BIN_DIR/swarmctl" completion $shell >"$work/$shell"; done
  text "$work/bash" usr/share/bash-completion/completions/swarmctl
  text "$work/zsh" usr/share/zsh/site-functions/_swarmctl
  text "$work/fish" usr/share/fish/vendor_completions.d/swarmctl.fish
  mkdir -p "$share/man/man1" "$share/man/man8"
  "$SWARM_BIN_DIR/swarmctl" man "$share/man/man1"
  "$SWARM_BIN_DIR/swarmd" --man >"$share/man/man8/swarmd.8"
  find "$share/man" -type f -exec gzip -9n {} +

  local file
  for file in prometheus.yml alerts.yml dashboard.json; do
    text deploy/monitoring/$file usr/share/doc/swarmd/examples/$file
  done
  text $here/copyright usr/share/doc/swarmd/copyright
  $here/licences.sh >"$work/licences"
  text "$work/licences" usr/share/doc/swarmd/third-party-licences
  gzip -9n "$share/doc/swarmd/third-party-licences"
}

digest() { echo "sha256:$(cat "$@" | sha256sum | cut -d' ' -f1)"; }

# describe FORMAT FILE: writes what `swarmctl host` must know before it uploads the package. See core/hosts/src/package.rs.
describe() {
  printf '{"version": "%s", "source_time_s": %s, "machine": "%s", "format": "%s", "glibc": "%s", "build": "%s", "digest": "%s"}\n' \
    "$version" "$SOURCE_DATE_EPOCH" "$machine" "$1" "$glibc" "$(digest "$tree"/usr/bin/{swarmd,swarmctl})" "$(digest "$2")" >"$2.json"
}

make_deb() {
  local root=$work/deb
  cp -a "$tree" "$root"
  mkdir "$root/DEBIAN"
  # Debian reserves the usual directory for the administrator.
  mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
  printf 'swarmd (%s) stable; urgency=medium\n\n  * Release %s.\n\n -- %s  %s\n' "$version" "$version" \
    "$maintainer" "$(date -Ru -d "@$SOURCE_DATE_EPOCH")" |
    gzip -9n >"$root/usr/share/doc/swarmd/changelog.gz"
  install -m 755 $here/debian/{postinst,prerm,postrm} "$root/DEBIAN/"
  echo /etc/swarmd/swarmd.toml >"$root/DEBIAN/conffiles"
  sed -e "s/@VERSION@/$version/; s/@ARCHITECTURE@/$architecture/; s/@GLIBC@/$glibc/" \
    -e "s/@MAINTAINER@/${maintainer//[\/&]/\\&}/" \
    -e "s/@SIZE@/$(du -sk --apparent-size "$tree" | cut -f1)/" $here/debian/control >"$root/DEBIAN/control"
  (cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$work/sums"
  install -m 644 "$work/sums" "$root/DEBIAN/md5sums"
  dpkg-deb --root-owner-group --build "$root" "$out/swarmd_${version}_$architecture.deb" >/dev/null
  describe deb "$out/swarmd_${version}_$architecture.deb"
}

make_rpm() {
  local root=$work/rpm
  cp -a "$tree" "$root"
  # The paths of Fedora and related distributions.
  mkdir "$root/usr/libexec"
  mv "$root/usr/lib/cni" "$root/usr/lib/netavark" "$root/usr/libexec/"
  rpmbuild --quiet -bb --target "$machine" --define "_topdir $work/rpmbuild" --define "_rpmdir $out" \
    --define "_dbpath $work/rpmdb" \
    --define "_rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm" \
    --define "tree $root" --define "released $version" $here/rpm/swarmd.spec
  describe rpm "$out/swarmd-$version-1.$machine.rpm"
}

# archive TREE FILE: packs files without their directories, so that unpacking at / does not change existing directories.
archive() {
  (cd "$1" && find . ! -type d -printf '%P\0' | sort -z) |
    tar -C "$1" --null -T - --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c | gzip -n >"$2"
}

make_tar() {
  local root=$work/tar
  cp -a "$tree" "$root"
  # Not in /etc, so that unpacking a newer archive does not overwrite the host's settings.
  mv "$root/etc/swarmd/swarmd.toml" "$root/usr/share/doc/swarmd/"
  archive "$root" "$out/swarmd_${version}_$machine.tar.gz"
  describe tar "$out/swarmd_${version}_$machine.tar.gz"
  archive "$symbols" "$out/swarmd-debug_${version}_$machine.tar.gz"
}

stage
for kind in $kinds; do
  case $kind in
    deb) make_deb ;;
    rpm) make_rpm ;;
    tar) make_tar ;;
  esac
done
ls -sh1 "$out"
