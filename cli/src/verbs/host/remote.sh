# The functions that `swarmctl host` calls on a host. session.rs sends this file to a POSIX shell, and then one call per line.
# Each function can be repeated. Secrets arrive as arguments, so they may be passed only to builtins such as printf.
# shellcheck shell=sh

export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin LC_ALL=C
# Ubuntu's needrestart would restart Docker after an installation.
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 NEEDRESTART_MODE=l
unset SWARM_HOST SWARM_CONTEXT SWARM_IDENTITY DOCKER_HOST DOCKER_CONTEXT
cd / || exit
cache=/var/cache/swarmd
settings=/etc/swarmd/swarmd.toml
# A boot removes this file.
reboot_mark=/run/swarmd-host.reboot
# firewalld has no comments, so this priority marks our rules.
priority=2377

# Descriptor 4 has the uploads. A step inherits the lock on 9, so it stays held until a step that has lost its client ends.
exec 4<&0
umask 077
[ "$(id -u)" != 0 ] || exec 9>>/run/swarmd-host.lock
umask 022

# reply MARKER FUNCTION ARGUMENT…: prints the call's output, errors and exit code, with the marker after each.
reply() {
  marker=$1
  shift
  { errors=$( (set -e; "$@") 2>&1 >&3 3>&- </dev/null); code=$?; } 3>&1
  printf '\n%s\n%s\n%s\n%s\n%s\n' "$marker" "$errors" "$marker" "$code" "$marker"
}

has() { command -v "$1" >/dev/null; }
quiet() { "$@" >/dev/null 2>&1; }
fail() { echo "$*" >&2; exit 1; }
ctl() { swarmctl -H unix:///run/swarmd/swarmd.sock "$@"; }
digest() { cat "$@" | sha256sum | cut -d' ' -f1; }
# Keeps running if the connection breaks, also where logind ends a session's processes.
detached() { systemd-run --quiet --collect --scope "$@" >&2; }

# --- Login

# Differs between clones of one image, and between containers on one kernel.
machine_identity() { cat /proc/sys/kernel/random/boot_id; readlink /proc/self/ns/net; }
ssh_client() { echo "${SSH_CLIENT%% *}"; }

way_to_root() {
  if [ "$(id -u)" = 0 ]; then echo root
  elif ! has sudo; then fail "the user is not root, and sudo is not installed"
  elif quiet sudo -n -k sh -c true; then echo sudo
  else echo password
  fi
}

try_password() { if printf '%s\n' "$1" | sudo -S -k -p '' sh -c true; then echo yes; fi; }
try_lock() { if flock -w 3 9; then stop_listening; echo yes; fi; }

# --- Facts, for core/hosts/src/facts.rs

fact() { [ -z "$2" ] || printf '%s %s\n' "$1" "$2"; }
setting() { sed -n "s/^ *$1 *= *[\"']\([^\"']*\)[\"'].*/\1/p" $settings 2>/dev/null || true; }
apt_offers() { apt-cache policy "$1" 2>/dev/null | sed -n 's/^ *Candidate: \([0-9]\)/\1/p'; }
is_installed() { dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null | grep -qvx 'not-installed\|config-files'; }

# inspect USER CLIENT_ADDRESS
inspect() {
  set +e
  fact login "$1"
  { [ "$(id -u -- "$1")" = 0 ] || id -nG -- "$1" | tr ' ' '\n' | grep -qx swarm; } && echo can-use-socket
  ip route get "$2" | grep -q ' via ' && fact routed-client "$2"
  inspect_system
  inspect_network
  inspect_firewall
  inspect_docker
  inspect_swarmd
  return 0
}

inspect_system() {
  fact hostname "$(uname -n)"
  fact hostname "$(setting hostname)"
  fact machine "$(uname -m)"
  fact kernel "$(uname -r)"
  getconf GNU_LIBC_VERSION
  if has nft; then nft --version; else fact nftables "$(apt_offers nftables)"; fi
  if has apt-get && has dpkg; then echo apt; fi
  has wireguard-go || quiet unshare --net ip link add swarm-test type wireguard || echo lacks-wireguard
  has restic || echo lacks-restic
  [ ! -e $reboot_mark ] || echo awaits-reboot
  [ -d /run/systemd/system ] || fact missing systemd
  for program in ip ss tar gzip useradd; do has $program || fact missing $program; done
  fact free-kib "$(df -Pk /var/lib /var/cache /usr | awk 'NR > 1 { print $4 }' | sort -n | head -n 1)"
}

inspect_network() {
  ip -o address show up scope global | awk '!/ (temporary|deprecated|tentative) / { sub("/.*", "", $4); print "address", $2, $4 }'
  # These ask the routing table, and send nothing.
  for far in 2001:db8::1 192.0.2.1; do fact default-source "$(ip route get $far | sed -n 's/.* src \([^ ]*\).*/\1/p')"; done
  ss -Hlntup | awk '{ sub(".*:", "", $5); print "listener", $1, $5, (split($0, part, "\"") > 1 ? part[2] : "the kernel") }'
}

engine() { timeout 20 docker -H unix:///var/run/docker.sock info --format "$1"; }

inspect_docker() {
  grep -qs 'default-address-pools' /etc/docker/daemon.json || echo docker default-bridge
  [ ! -e $cache/installing-docker ] || return 0
  if ! quiet systemctl cat docker.service; then
    if quiet systemctl cat snap.docker.dockerd.service; then echo docker snap; echo docker running; return 0; fi
    quiet engine '{{.ServerVersion}}' || has dockerd || return 0
    echo docker running
  elif ! quiet systemctl is-active docker.service; then
    # A request would start it.
    echo docker stopped
    fact "docker version" "$(dockerd --version | cut -d' ' -f3)"
    [ ! -e /var/lib/docker/swarm/state.json ] || echo docker swarm-mode
    return 0
  elif quiet systemctl is-enabled docker.service; then echo docker running
  else echo docker disabled
  fi
  found=$(engine '{{.Swarm.LocalNodeState}}/{{.ServerVersion}}')
  fact "docker version" "${found#*/}"
  case ${found%%/*} in active | pending | locked | error) echo docker swarm-mode ;; esac
}

state_dir() { dir=$(setting state-dir); echo "${dir:-/var/lib/swarmd}"; }
daemon_pid() { systemctl show --property MainPID --value swarmd.service; }
running_build() { program=/proc/$(daemon_pid)/exe; [ ! -e "$program" ] || digest "$program" /usr/bin/swarmctl; }

inspect_swarmd() {
  if is_installed swarmd; then echo swarmd format deb
  elif quiet rpm -q swarmd; then echo swarmd format rpm
  elif [ -e /usr/bin/swarmd ]; then echo swarmd format tar
  fi
  fact "swarmd version" "$(swarmd --version | cut -d' ' -f2)"
  # An installation that has not ended is repeated.
  [ -e $cache/new/description.json ] || fact "swarmd build" "$(running_build)"
  [ ! -e "$(state_dir)/node.json" ] || echo swarmd state
  [ ! -e "$(state_dir)/worker/copy" ] || echo swarmd copy
  [ "$(systemctl is-enabled swarmd.service)" != disabled ] || echo swarmd disabled
  for path in /etc/systemd/system/swarmd.service /usr/local/bin/swarmd /usr/local/bin/swarmctl; do
    [ ! -f $path ] || fact "swarmd override" $path
  done
}

node_info() { ctl info --format json || true; }
kept_description() { cat $cache/kept/description.json || true; }
kept_package() { cat $cache/kept/swarmd.*; }
read_notes() { cat $cache/notes.json || true; }
write_notes() { mkdir -p $cache; printf '%s\n' "$1" >$cache/notes.new; sync $cache/notes.new; mv $cache/notes.new $cache/notes.json; }
journal() { journalctl --no-pager --quiet --lines 25 --unit swarmd.service; }

# --- Installation

apt_lock_holder() { lslocks --noheadings --raw --output COMMAND,PATH | awk '$2 ~ "^/var/(lib|cache)/(apt|dpkg)/" { print $1; exit }'; }

# Waits for apt's locks, which a new server's first updates hold for minutes.
apt_get() {
  deadline=$(($(date +%s) + 900))
  until said=$(detached apt-get -qq -y -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confold "$@" 2>&1); do
    case $said in
      *"Could not get lock"* | *"Unable to lock"*) [ "$(date +%s)" -lt $deadline ] || fail "$said" ;;
      *) fail "$said" ;;
    esac
    sleep 2
  done
}

# apt_install NAME ARGUMENT…: a file with this name shows that a power cut has interrupted our own installation.
apt_install() {
  unfinished=$cache/installing-$1
  shift
  mkdir -p $cache
  [ ! -e "$unfinished" ] || detached dpkg --force-confold --configure -a || true
  touch "$unfinished"
  if (apt_get install --no-install-recommends --no-remove "$@"); then result=0; else result=1; fi
  rm "$unfinished"
  [ $result = 0 ] || [ -z "${unfetched:-}" ] || echo "apt cannot download its package lists: ${unfetched#?: }" >&2
  return $result
}

# One broken source of a third party must not stop the installation, but it may explain a failure.
refresh_lists() { unfetched=$( (apt_get update && echo "$said") 2>&1 | grep -m 1 'Failed to fetch' || true); }

install_docker() {
  refresh_lists
  set -- docker.io
  # Debian only recommends these.
  has docker || [ -z "$(apt_offers docker-cli)" ] || set -- "$@" docker-cli
  ! grep -qs Y /sys/module/apparmor/parameters/enabled || set -- "$@" apparmor
  apt_install docker --no-upgrade "$@"
  start_docker
}

start_docker() { systemctl enable --now docker.service >&2; }

install_wireguard() { refresh_lists; apt_install wireguard wireguard-go; }

# A cluster works without it, and says so when it needs it.
install_restic() {
  refresh_lists
  apt_install restic restic || echo "warning: cannot install restic, which backups need" >&2
}

# is_uploaded FORMAT DIGEST
is_uploaded() { if [ "$(digest "$cache/new/swarmd.$1")" = "$2" ]; then echo yes; fi; }
begin_upload() { rm -rf $cache/new; mkdir -p $cache/new; }

# receive FORMAT BYTES: reads all bytes even if the disk is full, so that the next call is found.
receive() { timeout 300 head -c "$2" <&4 | { cat >>"$cache/new/swarmd.$1" || { cat >/dev/null; false; }; }; }

# install_package FORMAT BUILD DESCRIPTION
install_package() {
  package=$cache/new/swarmd.$1
  printf '%s\n' "$3" >$cache/new/description.json
  sync "$package" $cache/new/description.json $cache/new
  case $1 in
    deb)
      { is_installed nftables && is_installed ca-certificates; } || refresh_lists
      apt_install swarmd --reinstall --allow-downgrades "$package" ;;
    rpm) detached rpm --upgrade --replacepkgs --replacefiles --oldpackage "$package" ;;
    *) install_archive "$package" ;;
  esac
  enable_daemon
  if [ "$(running_build)" != "$2" ] || ! quiet systemctl is-active swarmd.service; then
    quiet systemctl restart swarmd.service || fail "swarmd does not start; its log is above"
    [ "$(running_build)" = "$2" ] || fail "swarmd.service does not run the program that was installed"
  fi
  rm -rf $cache/kept
  mv $cache/new $cache/kept
}

enable_daemon() { quiet systemctl is-enabled swarmd.service || systemctl enable swarmd.service >&2; }

install_archive() {
  detached tar -C / -xzf "$1"
  [ -e $settings ] || install -D -m 644 /usr/share/doc/swarmd/swarmd.toml $settings
  quiet getent group swarm || groupadd --system swarm
  for user in swarmd-proxy swarmd-standby; do
    quiet getent passwd $user || useradd --system --user-group --no-create-home --home-dir / --shell /sbin/nologin $user
  done
  sync -f /usr/bin/swarmd
  systemctl daemon-reload
}

set_name() {
  { printf 'hostname = "%s"\n' "$1"; sed '/^ *hostname *=/d' $settings; } >$settings.new
  mv $settings.new $settings
  systemctl restart swarmd.service
}

# Unlike usermod, this also works for users from a directory server.
grant_access() { gpasswd --add "$1" swarm >&2; }

# --- Firewalls. The rule for ESP is changed last, so it stands for all rules of its peer.

inspect_firewall() {
  if ufw status | grep -qx 'Status: active'; then
    echo firewall ufw
    ufw show added | sed -n "s/^ufw allow from \([^ ]*\) proto esp comment 'swarmd'\$/firewall-peer \1/p
      s/.* comment 'swarmd sites'\$/firewall-web/p"
    ufw show added | sed -n 's/^ufw allow \([0-9,]\{1,\}\)\(\/tcp\)\{0,1\}\( comment .*\)\{0,1\}$/firewall-open \1/p'
  elif quiet systemctl is-active firewalld.service; then
    echo firewall firewalld
    firewall-cmd --list-rich-rules | sed -n "s/^rule priority=\"-$priority\".* address=\"\([^\"]*\)\".*\"esp\".*/firewall-peer \1/p
      s/^rule priority=\"$priority\" port port=\"\([0-9]*\)\".*/firewall-web\\
firewall-open \1/p"
  fi
}

# ufw_peer open|close ADDRESS TCP_PORTS UDP_PORTS: our rules come first, because others may deny the ports to everyone.
ufw_peer() {
  # The port for encryption may have changed since the rule was added.
  added=$(ufw show added | awk -v peer="$2" '$4 == peer && / proto udp comment .swarmd.$/ { print $8; exit }')
  [ "$1" = open ] || set -- "$1" "$2" "$3" "${added:-$4}"
  for rule in "proto tcp from $2 to any port $3" "proto udp from $2 to any port $4" "proto esp from $2"; do
    # shellcheck disable=SC2086
    if [ "$1" = open ]; then ufw prepend allow $rule comment swarmd; else ufw delete allow $rule comment swarmd; fi >&2
  done
}

# ufw_web open|close PORTS: this rule comes last, so that blocked clients stay blocked. The same rule by the user stays theirs.
ufw_web() {
  if [ "$1" = close ]; then
    for ports in $(ufw show added | sed -n "s/^ufw allow \([^ ]*\) comment 'swarmd sites'\$/\1/p"); do ufw delete allow "$ports" >&2; done
  elif ! ufw show added | grep -q "^ufw allow $2/tcp"; then
    ufw allow "$2/tcp" comment 'swarmd sites' >&2
  fi
}

# rich_rules open|close BINDING RULE…: for the default zone, and for zones with such a binding.
# It changes the files and the running firewall, because a reload would drop Docker's rules.
rich_rules() {
  if [ "$1" = open ]; then verb=add; else verb=remove; fi
  zones=$(firewall-cmd --get-active-zones | awk -v binding="$2" '/^[^ ]/ { zone = $1 } /^ / && $1 ~ binding { print zone }')
  shift 2
  for rule; do shift; set -- "$@" "--$verb-rich-rule=$rule accept"; done
  default=$(firewall-cmd --get-default-zone)
  for zone in $(echo "$zones" | uniq | grep -vxF -e docker -e "$default") "$default"; do
    firewall-cmd --quiet --permanent --zone "$zone" "$@" >&2
    firewall-cmd --quiet --zone "$zone" "$@" >&2
  done
}

firewalld_peer() {
  case $2 in *:*) family=ipv6 ;; *) family=ipv4 ;; esac
  from="rule priority=-$priority family=$family source address=$2"
  tcp=$(echo "$3" | tr , ' ')
  udp=$(echo "$4" | tr , ' ')
  set -- "$1" 'interfaces|sources'
  for port in $tcp; do set -- "$@" "$from port port=$port protocol=tcp"; done
  for port in $udp; do set -- "$@" "$from port port=$port protocol=udp"; done
  rich_rules "$@" "$from protocol value=esp"
}

# A zone of sources may be a list of blocked clients.
firewalld_web() {
  rich_rules "$1" interfaces "rule priority=$priority port port=${2%,*} protocol=tcp" "rule priority=$priority port port=${2#*,} protocol=tcp"
}

# --- Probes and membership

start_listening() { systemd-run --quiet --collect --unit swarmd-probe /usr/bin/swarmctl probe-ports --listen "$@"; }
stop_listening() { quiet systemctl stop swarmd-probe.service || true; }
# A member that was not upgraded yet has no such command.
probe() { if quiet swarmctl probe-ports --help; then swarmctl probe-ports "$@"; fi; }

# With this mark, the daemon stops the copied tasks, and leaves without telling the managers.
reset_copy() {
  [ -e "$(state_dir)/node.json" ] || return 0
  echo "this host was made from another node's snapshot" >"$(state_dir)/worker/copy"
  systemctl restart swarmd.service
  ctl leave --force >/dev/null
}

# with_secret SECRET ARGUMENT…
with_secret() { secret=$1; shift; printf '%s\n' "$secret" | ctl "$@" >/dev/null; }

# --- Reboots

await_reboot() { : >$reboot_mark; }
awaits_reboot() { if [ -e $reboot_mark ]; then echo yes; fi; }
reboot_error() { cat $reboot_mark; }
start_daemon() { systemctl start --no-block swarmd.service; }

# reboot_host WAVE…: each wave has the IDs of services that stop together. The daemon stops first, because it would start them again.
# It runs as a service, so it finishes without the client.
reboot_host() {
  await_reboot
  # shellcheck disable=SC2016
  systemd-run --quiet --collect --unit swarmd-reboot sh -c '
    mark=$1
    shift
    export DOCKER_HOST=unix:///var/run/docker.sock
    systemctl stop swarmd.service
    for wave; do
      for id in $wave; do docker ps --quiet --filter label=com.docker.swarm.service.id=$id; done | xargs -r docker stop
    done
    error=$(systemctl reboot 2>&1) || { systemctl start swarmd.service; echo "$error" >$mark; }' sh $reboot_mark "$@"
}
