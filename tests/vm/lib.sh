# Builds and runs small virtual machines with Debian's cloud kernel, because this host's kernel may lack ESP and WireGuard.
# Sourced by the other scripts, as root.
#
#   image [PROGRAM…]    makes the kernel and an initramfs with busybox, iproute2, nftables and these programs
#                       The function that ADD_FILES names can put more below $ROOT
#   machines N          starts machines 1 to N. Their eth0 has 10.99.0.ID on the bridge `wire`, where this host has 10.99.0.254
#   machine ID TAP MAC  starts one machine with this tap as eth0. Call `wires` before, and `up ID` to wait for it
#   on ID 'COMMANDS'    runs commands in a machine with dash. Prints their output and returns their exit code
#
# Missing Debian packages are installed on this host; all other files are written below $VM_DIR. A script that sources this file
# is started again in a network namespace of its own, and all interfaces are made there. The machines end with the script.
set -eu
VM_DIR=${VM_DIR:-$(cd "$(dirname "$0")/../.." && pwd)/target/vm}
PACKAGES="busybox-static:busybox iproute2:ip nftables:nft iputils-ping:ping tcpdump:tcpdump dash:dash kmod:modprobe iperf3:iperf3 wireguard-tools:wg"
MODULES="virtio_pci virtio_net virtio_rng veth vxlan bridge xfrm_user esp4 esp6 gcm seqiv echainiv ghash_generic ghash_clmulni_intel ctr
  aesni_intel drbg hmac sha256_generic sha512_generic cryptd crypto_simd sch_netem sch_htb sch_ingress nf_tables nft_ct nft_masq nft_chain_nat nf_conntrack nft_meta_bridge nft_reject_inet
  nft_objref nft_nat nft_numgen nft_hash nft_fib_ipv4 nft_fib_inet nft_redir nft_limit nft_reject_ipv4 nf_conntrack_netlink wireguard"

if [ -z "${VM_INSIDE:-}" ]; then VM_INSIDE=1 exec unshare --net --mount -- bash "$0" "$@"; fi
mkdir -p "$VM_DIR"; WORK=$(mktemp -d "$VM_DIR/run.XXXXXX"); STARTED=""
trap 'for p in $STARTED; do kill "$p" 2>/dev/null || true; done; rm -rf "$WORK"' EXIT

outside() { nsenter -t "$PPID" -n "$@"; } # Runs a command in the parent's network namespace, from where packages can be fetched.

packages() {
  local p missing=""
  for p in $PACKAGES; do command -v "${p#*:}" >/dev/null || missing="$missing ${p%%:*}"; done
  [ -n "$missing" ] || return 0
  outside sh -c "apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends $missing" >/dev/null
}

# unpack NAME ARCHITECTURE PACKAGE…: unpacks packages and their dependencies into $VM_DIR/NAME, unless it exists. For this host's
# architecture, it leaves out what is installed. apt gets a directory of its own, so that the host learns of no other architecture.
unpack() {
  local to=$VM_DIR/$1 apt=$WORK/apt architecture=$2 options file; shift 2
  [ ! -e "$to" ] || return 0
  mkdir -p "$apt"/{lists/partial,archives/partial,root/usr/{bin,sbin,lib}}; ln -s usr/{bin,sbin,lib} "$apt/root"
  if [ "$architecture" = "$(dpkg --print-architecture)" ]; then cp /var/lib/dpkg/status "$apt"; else touch "$apt/status"; fi
  options=(-qq -o "APT::Architecture=$architecture" -o "APT::Architectures=$architecture" -o APT::Sandbox::User=root
    -o "Dir::State=$apt" -o "Dir::State::status=$apt/status" -o "Dir::Cache=$apt")
  # The host's hooks would update its own caches from these lists.
  printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success >"$apt/no-hooks"
  outside apt-get "${options[@]}" -c "$apt/no-hooks" update
  outside apt-get "${options[@]}" install --download-only --no-install-recommends "$@"
  for file in "$apt"/archives/*.deb; do dpkg --fsys-tarfile "$file" | tar -xC "$apt/root" --keep-directory-symlink; done
  mv "$apt/root" "$to"; rm -rf "$apt"
}

emulator() { # emulator PACKAGE PROGRAM: sets QEMU. The package is not installed, because apt would remove a qemu-utils of another version.
  QEMU=("$2")
  ! command -v "$2" >/dev/null || return 0
  unpack "$1" "$(dpkg --print-architecture)" "$1"
  QEMU=(env "LD_LIBRARY_PATH=$VM_DIR/$1/usr/lib/$(uname -m)-linux-gnu" "$VM_DIR/$1/usr/bin/$2")
}

kernel() { # Unpacks Debian's kernel package without installing it.
  [ ! -e "$VM_DIR/kernel/boot" ] || return 0
  local name; name=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image/{print $2; exit}')
  rm -rf "$VM_DIR/kernel.new"; mkdir -p "$VM_DIR/kernel.new"
  (cd "$VM_DIR/kernel.new" && outside apt-get download -qq "$name" && dpkg -x "$name"_*.deb . && rm -f ./*.deb)
  mv "$VM_DIR/kernel.new" "$VM_DIR/kernel"
}

put() { # Copies a program and its libraries into the image.
  local file lib; file=$(command -v "$1"); rm -f "$ROOT/bin/$(basename "$file")"; cp -L "$file" "$ROOT/bin/"
  for lib in $(ldd "$file" 2>/dev/null | grep -o '/[^ )]*'); do
    mkdir -p "$ROOT$(dirname "$lib")"; [ -e "$ROOT$lib" ] || cp -L "$lib" "$ROOT$lib"
  done
}

add_agent() { # add_agent DIRECTORY: writes `start-agent ID`, which gives a machine its name and addresses, and then serves `on`
  cat >"$1/agent" <<'AGENT'
#!/bin/dash
read -r line; file=/run/command.$$; printf '%s' "$line" | base64 -d >$file
dash $file 2>&1; printf '\n@@%s\n' $?; rm -f $file
AGENT
  cat >"$1/start-agent" <<'START'
#!/bin/dash
busybox hostname "vm$1"
for l in lo eth0 eth1; do ip link set $l up; done
ip addr add 10.99.0.$1/24 dev eth0; ip addr add 10.98.0.$1/24 dev eth1; ip route add default via 10.99.0.254
echo "up $(cut -d' ' -f1 /proc/uptime)"
exec busybox nc -ll -p 23 -e "$(dirname "$0")/agent"
START
  chmod +x "$1/agent" "$1/start-agent"
}

image() {
  local program module file release from; packages; kernel; emulator qemu-system-x86 qemu-system-x86_64
  ROOT=$WORK/root; mkdir -p "$ROOT"/{bin,etc,proc,sys,dev,tmp,run,var/lib,root,usr}
  ln -s bin "$ROOT/sbin"; ln -s ../bin "$ROOT/usr/bin"; ln -s ../bin "$ROOT/usr/sbin"
  printf 'icmp 1\ntcp 6\nudp 17\nesp 50\n' >"$ROOT/etc/protocols"; echo 'root:x:0:0::/root:/bin/dash' >"$ROOT/etc/passwd"
  cp "$(command -v busybox)" "$ROOT/bin/busybox"; for program in $(busybox --list | grep -v "^busybox$"); do ln -sf busybox "$ROOT/bin/$program"; done
  for program in dash ip bridge tc nft ping tcpdump "$@"; do put "$program"; done
  "${ADD_FILES:-true}"
  release=$(ls "$VM_DIR/kernel/lib/modules"); from=$VM_DIR/kernel/lib/modules/$release
  [ -s "$from/modules.dep" ] || busybox depmod -b "$VM_DIR/kernel" "$release"
  for module in $MODULES; do
    for file in $(grep -E "/${module//_/[-_]}\.ko:" "$from/modules.dep" | head -n 1 | tr -d ':'); do
      mkdir -p "$ROOT/lib/modules/$release/$(dirname "$file")"; cp "$from/$file" "$ROOT/lib/modules/$release/$file"
    done
  done
  busybox depmod -b "$ROOT" "$release"
  add_agent "$ROOT/bin"
  cat >"$ROOT/init" <<'INIT'
#!/bin/dash
# dash, because busybox's shell would run its own ip and tc
export PATH=/bin HOME=/root
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev; mount -t tmpfs run /run; mount -t tmpfs var /var/lib
mkdir -p /dev/pts; mount -t devpts pts /dev/pts
for m in virtio_pci virtio_net virtio_rng; do modprobe $m; done
exec start-agent "$id" # The kernel passes its unknown options as variables.
INIT
  chmod +x "$ROOT/init"; cp "$VM_DIR/kernel/boot/vmlinuz-$release" "$WORK/vmlinuz"
  (cd "$ROOT" && find . | busybox cpio -o -H newc 2>/dev/null >"$WORK/initrd"); rm -rf "$ROOT"
}

wires() {
  local net; ip link set lo up
  for net in wire:10.99.0 control:10.98.0; do
    ip link add "${net%%:*}" type bridge; ip link set "${net%%:*}" up; ip addr add "${net#*:}.254/24" dev "${net%%:*}"
  done
}

plug() { ip tuntap add "$1$2" mode tap; ip link set "$1$2" master "$1" up; }

# Kernel options. QEMU translates a program again for each address that it is loaded at. The time stamp counter is the only fast clock,
# but a busy machine cannot measure its rate, which is the host's.
fast_emulation() {
  printf 'norandmaps mitigations=off init_on_alloc=0 cryptomgr.notests '
  awk '/^bogomips/ { printf "tsc=reliable tsc_early_khz=%d", $3 * 500; exit }' /proc/cpuinfo
}

boot() { # boot ID TAP MAC OPTION…: starts QEMU with the devices that all machines have
  local id=$1 tap=$2 mac=$3; shift 3
  plug control "$id"
  "${QEMU[@]}" "$@" -m "${MEM:-768}" -display none -monitor none -serial "file:$WORK/console$id" -no-reboot -device virtio-rng-pci \
    -netdev "tap,id=n0,ifname=$tap,script=no,downscript=no" -device "virtio-net-pci,romfile=,netdev=n0,mac=$mac" \
    -netdev "tap,id=n1,ifname=control$id,script=no,downscript=no" -device "virtio-net-pci,romfile=,netdev=n1,mac=52:54:00:98:00:0$id" \
    </dev/null >"$WORK/qemu$id" 2>&1 &
  STARTED="$STARTED $!"
}

machine() {
  boot "$@" -accel tcg,thread=single -cpu Westmere -kernel "$WORK/vmlinuz" -initrd "$WORK/initrd" \
    -append "console=ttyS0 quiet no_timer_check $(fast_emulation) panic=-1 id=$1"
}

up() {
  local end=$((SECONDS + 300))
  until on "$1" true 2>/dev/null; do
    [ $SECONDS -lt $end ] || { echo "machine $1 did not come up"; cat "$WORK/console$1" "$WORK/qemu$1"; exit 1; }
    sleep 0.2
  done
}

machines() {
  local id; wires
  for id in $(seq "$1"); do plug wire "$id"; machine "$id" "wire$id" "52:54:00:99:00:0$id"; done
  for id in $(seq "$1"); do up "$id"; done
}

on() {
  local answer rc
  answer=$(printf '%s\n' "$(printf '%s' "$2" | base64 -w0)" | timeout "${LONGEST:-60}" busybox nc "10.98.0.$1" 23) || return 99
  rc=${answer##*@@}; printf '%s' "${answer%@@*}" | sed -e '/^$/d'
  case $rc in '' | *[!0-9]*) return 99 ;; *) return "$rc" ;; esac
}

within() { # within SECONDS COMMAND…: repeats the command until it succeeds
  local end=$((SECONDS + $1)); shift
  until "$@"; do [ $SECONDS -lt $end ] || return 1; sleep 0.2; done
}

# Packets on the wire between `capture` and `captured` are recorded. `seen FILTER` counts them.
capture() {
  : >"$WORK/tcpdump" # The previous capture has left "listening" there.
  tcpdump --immediate-mode -i wire -U -w "$WORK/wire.pcap" 2>"$WORK/tcpdump" & TD=$!; STARTED="$STARTED $TD"
  within 10 grep -q listening "$WORK/tcpdump"
}
captured() { sleep 0.5; kill $TD; wait $TD 2>/dev/null || true; }
seen() { tcpdump --count -n -r "$WORK/wire.pcap" "$@" 2>/dev/null | cut -d' ' -f1; }
not() { ! "$@"; }
is() { [ "$1" = "$2" ] || { echo "'$1' instead of '$2'"; return 1; }; } # is FOUND EXPECTED
above() { [ "$1" -gt "$2" ] || { echo "$1 is not above $2"; return 1; }; }
none() { is "$(seen "$@")" 0; }
sorted() { sort -n | tr '\n' ' ' | awk '{printf "median %s of %d (%s–%s)\n", $(int((NF + 1) / 2)), NF, $1, $NF}'; }

check() { # check WHAT COMMAND…: the command must succeed
  local what=$1; shift
  if "$@" >"$WORK/check" 2>&1; then echo "ok    $what"; else echo "FAIL  $what"; uniq "$WORK/check" | sed 's/^/      /'; FAILED=1; fi
}
export FAILED=0
