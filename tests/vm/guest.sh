#!/usr/bin/env bash
# Tests a virtual machine on a tap that `swarmctl attach` made. The machine knows nothing of the cluster and is
# configured by DHCP.
# SWARM_BIN_DIR: where swarmd and swarmctl are (default: target/release).
. "$(dirname "$0")/lib.sh"
BIN=$(cd "${SWARM_BIN_DIR:-target/release}" && pwd); export PATH="$BIN:$PATH"
host() { # Starts the daemon on this host, in this shell's namespaces.
  mount -t tmpfs run /run; mount -t tmpfs lib /var/lib
  SWARMD_DEFAULT_ACME_DIRECTORY=https://127.0.0.1:1/dir swarmd --docker-socket none >"$WORK/swarmd.log" 2>&1 & STARTED="$STARTED $!"
  within 10 swarmctl info >/dev/null 2>&1 || { cat "$WORK/swarmd.log"; exit 1; }
  swarmctl init --advertise-addr 10.99.0.254 >/dev/null
  swarmctl network create --attachable my_net >/dev/null
  swarmctl run -d --name beside --network my_net -- sleep 100000 >/dev/null
  swarmctl attach --network my_net --name guest --tap guest0 >"$WORK/attached"
}
printed() { sed -n "s/^$1: *//p" "$WORK/attached"; }

image; wires; host
machine 1 guest0 "$(printed MAC)"; up 1; echo "      a guest after $SECONDS s"
# Applies a DHCP lease, as the scripts of Linux distributions do.
on 1 'ip addr flush dev eth0; cat >/bin/lease <<"EOF"
#!/bin/dash
[ "$1" = bound ] || exit 0
/bin/ip addr add "$ip/$mask" dev eth0; [ -z "$mtu" ] || /bin/ip link set eth0 mtu "$mtu"
for server in $dns; do echo "nameserver $server"; done >/etc/resolv.conf
EOF
chmod +x /bin/lease'
check "the guest gets its address by DHCP" on 1 'udhcpc -i eth0 -n -q -t 10 -O mtu -s /bin/lease'
check "the address is the one that attach printed" is "$(on 1 'ip -4 -o addr show eth0' | sed -n 's/.* inet \([^ ]*\).*/\1/p')" "$(printed Address)"
check "the MTU is the one that attach printed" is "$(on 1 'cat /sys/class/net/eth0/mtu')" "$(printed MTU)"
check "the guest reaches a sandbox by name" on 1 'busybox ping -c 2 -W 2 beside'
check "the sandbox reaches the guest by name" swarmctl exec beside -- ping -c 2 -W 2 guest
beside=$(swarmctl exec beside -- ip -4 -o addr show eth0 | sed -n 's/.* inet \([0-9.]*\).*/\1/p')
check "the guest cannot send from another address" not on 1 "ip addr add 10.0.1.99/24 dev eth0; ping -c 1 -W 1 -I 10.0.1.99 $beside"
check "the guest's own address still works" on 1 "ping -c 1 -W 2 $beside"
# A sandbox outlives its daemon.
swarmctl sandbox rm --force beside >/dev/null
exit $FAILED
