#!/usr/bin/env bash
# Joins an emulated ARM64 machine as a manager to two x86-64 hosts. Tests Raft, VXLAN, a task and WireGuard between them,
# and the system calls that `make test-arm64` cannot reach under qemu-user.
# SWARM_BIN_DIR: where the x86-64 binaries are (default: target/release).
# ARM64_BIN_DIR: where the ARM64 binaries are (default: target/aarch64-unknown-linux-gnu/release).
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/swarm.sh"
. "$(dirname "$0")/site.sh"
. "$(dirname "$0")/arm64-machines.sh"
MARKERS="marker-of-https marker-of-port"

prints() { local expected=$1; shift; is "$("$@")" "$expected"; } # prints EXPECTED COMMAND…
metric() { on "$1" 'busybox wget -qO- http://127.0.0.1:7947/metrics' | awk -v name="$2" '$1 == name { print $2 }'; } # metric ID NAME
fetch() { inside "$1" "$2" "busybox timeout 20 busybox wget -qO- http://$3"; } # fetch ID SANDBOX URL
has_page() { cmp <(fetch "$1" "$2" "$3/page") <(seq 3000); } # has_page ID SANDBOX HOST:PORT
write() { on "$1" "echo $2 | swarmctl config create $2 -"; } # write ID NAME
has_config() { on "$1" "swarmctl config inspect --pretty $2" | grep -qx "[[:space:]]*$2"; } # has_config ID NAME: its content is its name
snapshots() { if [ "$1" = 3 ]; then on 3 'ls /var/lib/swarmd/raft/snapshots'; else ls "$WORK/vm$1/state/raft/snapshots"; fi; }
has_snapshot_of() { snapshots "$1" | grep -Fx "$(snapshots "$2" | grep 'snapshot$' | tail -n 1)"; } # has_snapshot_of ID SENDER

# Raft keeps 100 entries behind a snapshot, so a manager that misses these writes needs the snapshot. Its file has the sender's name for it.
outrun_log() {
  LONGEST=300 on 1 "set -e; swarmctl update --snapshot-interval 20 --max-snapshots 3
    for n in \$(seq 150); do echo $1\$n | swarmctl config create $1\$n -; done; swarmctl update --snapshot-interval 10000"
}

formed() {
  mixed_machines
  on 1 'swarmctl init --advertise-addr 10.99.0.1 && swarmctl update --dispatcher-heartbeat 10s && swarmctl network create --attachable net' >/dev/null
  local join; join="swarmctl join --token $(on 1 'swarmctl join-token -q manager') 10.99.0.1:2377"
  on 2 "$join" >/dev/null; outrun_log early >/dev/null
  check "the ARM64 machine joins as a manager" on 3 "$join"
  check "Raft has three voters" within 60 prints 3 metric 3 swarmd_raft_voters
  check "it has received a snapshot from x86-64" has_snapshot_of 3 1
  check "it reads the snapshot's state" has_config 3 early1
  [ $FAILED = 0 ] || finish
  local inspect='node inspect --format {{.Description.Platform.Architecture}} vm3'
  check "the Docker API shows its architecture" within 60 prints aarch64 on 3 "docker -H unix:///run/swarmd/docker.sock $inspect"
  check "node inspect shows it too" prints aarch64 on 1 "swarmctl $inspect"
}

# The ARM64 machine is the only one with the newest entries when the election begins, so it must win.
raft() {
  check "machine 1 leads" prints 1 leader_seen_by 1
  kill_daemon 2
  check "writes are committed with the ARM64 machine as the only follower" outrun_log late
  kill_daemon 1; daemon 2
  check "the ARM64 machine becomes the leader" within 60 prints 3 leader_seen_by 2
  check "it sends its snapshot to x86-64" within 60 has_snapshot_of 2 3
  check "machine 2 reads what it had missed" within 30 has_config 2 late1
  check "the ARM64 leader commits a write" write 3 from-arm64
  daemon 1
  for id in 1 2; do check "machine $id reads it" within 30 has_config $id from-arm64; done
  kill_daemon 1; kill_daemon 2; on 3 'systemctl restart swarmd'
  check "alone after a restart, the ARM64 machine reads it from its disk" within 60 has_config 3 from-arm64
  daemon 1; daemon 2
  check "the three managers commit again" within 60 write 2 together
}

overlay() {
  for id in 1 2 3; do sandbox $id s$id net; done
  capture
  for pair in '1 s1 s3' '2 s2 s3' '3 s3 s1' '3 s3 s2'; do check "ping by name: $pair" within 30 pings $pair; done
  captured
  for way in src dst; do check "the wire shows VXLAN with the ARM64 machine as $way" above "$(seen "$(clear_of "$(vni net)") and $way 10.99.0.3")" 11; done
}

visits() { visit 1 && visit 2 && visit 3; }

task() {
  on 3 'set -e; mkdir -p /tmp/image/bin; cd /tmp/image; cp /bin/busybox bin; for name in sh httpd; do ln -s busybox bin/$name; done
    tar -c . | docker import - shop' >/dev/null
  site_certificate >"$WORK/site.pem"
  on 1 "swarmctl secret create site $WORK/site.pem && echo sesame | swarmctl secret create word -" >/dev/null
  LONGEST=400 check "machine 1 deploys a stack" on 1 "swarmctl stack deploy --resolve-image never -c $(realpath "$(dirname "$0")")/arm64.yaml shop"
  check "a sandbox on x86-64 reaches the task by name, and it runs on ARM64" within 30 prints aarch64 fetch 1 s1 shop_web:8000/cpu
  check "a page of several packets arrives unchanged" has_page 2 s2 shop_web:8000
  check "the task resolves and reaches a sandbox on x86-64" on 1 'swarmctl service exec shop_web -- busybox ping -c 2 -W 5 s2'
  check "it has its secret" prints sesame on 1 'swarmctl service exec shop_web -- busybox cat /run/secrets/word'
  capture
  for id in 1 2 3; do check "machine $id serves the published port and the HTTPS route" within 30 visit $id; done
  captured
  check "the wire shows the markers" prints "$MARKERS" captured_markers
}

status_of() { on 3 "awk '/^(Uid|CapEff|Seccomp):/ { print \$2 }' /proc/\$(pgrep -nx $1)/status" | xargs; }
is_confined() { prints "$(on 3 "id -u $1") 0000000000000000 2" status_of "$1"; }
has_current_socket() { prints "$(on 3 'stat -c %i /run/swarmd/docker.sock')" on 3 'docker exec $(docker ps -q) busybox stat -c %i /docker.sock'; }

processes() {
  local name socket
  for name in swarmd-proxy swarmd-standby; do check "$name has its own user, no capabilities and a seccomp filter" is_confined $name; done
  on 3 'systemctl stop swarmd'
  check "without the daemon, the proxy serves the route" visit 3
  check "without the daemon, the standby resolves names" on 3 'docker exec $(docker ps -q) busybox ping -c 2 -W 5 s1'
  socket=$(on 3 'docker exec $(docker ps -q) busybox stat -c %i /docker.sock')
  on 3 'rm -f /run/swarmd/docker.sock; systemctl start swarmd'
  check "the daemon mounts its new socket into the running container" within 30 has_current_socket
  check "that socket is another file" not prints "$socket" on 3 'stat -c %i /run/swarmd/docker.sock'
  check "it serves the Docker API" within 60 prints shop_web on 3 'docker -H unix:///run/swarmd/docker.sock service ls --format {{.Name}}'
}

system_calls() {
  check "a tap is attached" on 3 'swarmctl attach --network net --name guest --tap guest0 && ip link show guest0'
  check "a process is attached, and reaches x86-64" on 3 "set -e; setsid unshare --net sleep 1000 </dev/null >/dev/null 2>&1 &
    while [ \$(readlink /proc/\$!/ns/net) = \$(readlink /proc/1/ns/net) ]; do sleep 0.1; done
    swarmctl attach --network net --name process --pid \$!; nsenter -t \$! -n ping -c 1 -w 20 $(address 1 s1)"
  check "swarm-cni attaches a namespace, which reaches x86-64" on 3 "set -e; ip netns add pod
    echo '{\"cniVersion\": \"1.0.0\", \"name\": \"net\", \"type\": \"swarm\", \"network\": \"net\"}' |
      CNI_COMMAND=ADD CNI_CONTAINERID=pod CNI_NETNS=/run/netns/pod CNI_IFNAME=eth0 CNI_PATH=/usr/local/bin swarm-cni
    ip netns exec pod ping -c 1 -w 20 $(address 1 s1)"
  check "trace follows a connection to the task" on 1 'swarmctl trace s1 shop_web:8000'
  check "the task's volume is exported to x86-64" prints aarch64 on 1 'swarmctl volume export --live shop_data - 2>/dev/null | tar -xO --wildcards "*cpu"'
}

tunnels() {
  LONGEST=300 check "encryption is turned on" on 1 'swarmctl update --encryption on'
  check "the ARM64 machine's device is the kernel's" on 3 'ip link show type wireguard | grep swarm-wg'
  for id in 1 2 3; do check "machine $id has verified its tunnels" within 60 encrypts_with_others $id; done
  capture
  check "all machines serve the port and the route" visits
  check "the ARM64 machine pings x86-64" pings 3 s3 s2
  captured
  for way in src dst; do check "the wire shows WireGuard with the ARM64 machine as $way" above "$(seen udp port 4790 and $way 10.99.0.3)" 22; done
  check "it shows no marker" prints "" captured_markers
  check "only WireGuard, the control plane and empty port checks are left" none "$(outside_tunnels)"
  check "doctor finds nothing" within 120 found ""
}

finish() {
  if [ $FAILED != 0 ]; then
    for id in 1 2; do echo "--- end of the log of machine $id"; on $id 'tail -n 20 /run/swarmd.log'; done
    echo "--- end of the log of machine 3"; on 3 'journalctl -n 40 -u swarmd'
  fi
  echo "      $SECONDS s"
  exit $FAILED
}

formed; raft; overlay; task; processes; system_calls; tunnels
check "systemd never had to restart the ARM64 daemon" prints 0 on 3 'journalctl -u swarmd | grep -c "Failed with result"'
finish
