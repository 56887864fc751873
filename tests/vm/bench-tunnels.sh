#!/usr/bin/env bash
# Compares TCP between two sandboxes of an encrypted cluster with a plain WireGuard tunnel: once between the two machines themselves,
# and once between namespaces that they route, as a container network without VXLAN would. The CPUs are emulated, so only the ratios
# mean something. PAIRS (7) sets how often.
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/swarm.sh"
cluster 2 iperf3 wg
on 1 'swarmctl update --encryption on && swarmctl network create --attachable net' >/dev/null
for id in 1 2; do sandbox $id s$id net; on $id 'umask 077; wg genkey >/tmp/key'; done
for id in 1 2; do
  other=$((3 - id))
  on $id "set -e; ip link add plain type wireguard; ip addr add 10.97.0.$id/16 dev plain; ip link set plain mtu 1440 up
    wg set plain private-key /tmp/key listen-port 51820 peer $(on $other 'wg pubkey </tmp/key') endpoint 10.99.0.$other:51820 allowed-ips 10.97.0.0/16
    mkdir -p /var/run; ip netns add routed; ip link add routed up mtu 1440 type veth peer name eth0 mtu 1440 netns routed
    ip addr add 10.97.$id.1/24 dev routed; sysctl -qw net.ipv4.ip_forward=1
    ip -n routed addr add 10.97.$id.2/24 dev eth0; ip -n routed link set eth0 up; ip -n routed route add default via 10.97.$id.1"
done
on 2 'iperf3 -s -D; ip netns exec routed iperf3 -s -D; swarmctl exec s2 -- iperf3 -s -D'
within 30 pings 1 s1 s2 >/dev/null
within 30 on 1 'ip netns exec routed ping -c 1 -W 2 10.97.2.2' >/dev/null

mbit() { on 1 "$1 iperf3 -c $2 -t 5 -f m" | sed -n 's/.* \([0-9.]*\) Mbits.*receiver.*/\1/p'; }
for _ in $(seq "${PAIRS:-7}"); do
  echo "$(mbit 'swarmctl exec s1 --' s2) $(mbit '' 10.97.0.2) $(mbit 'ip netns exec routed' 10.97.2.2)"
done >"$WORK/mbit"
awk 'NF != 3 { print "a measurement has failed"; exit 1 }' "$WORK/mbit"
figure() { awk "{printf \"%.2f\\n\", $1}" "$WORK/mbit" | sorted; }
echo "TCP, Mbit/s, swarmd:                     $(figure '$1')"
echo "TCP, Mbit/s, WireGuard between machines: $(figure '$2'), ratio $(figure '$1 / $2')"
echo "TCP, Mbit/s, WireGuard, routed:          $(figure '$3'), ratio $(figure '$1 / $3')"
