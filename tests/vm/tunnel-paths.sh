#!/usr/bin/env bash
# Runs the kernel's WireGuard with a worker behind NAT, and then over IPv6.
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/swarm.sh"

join_with() { # join_with FLAGS: machine 2 joins, and both machines get a sandbox
  on 2 "swarmctl join $1 --token $(on 1 'swarmctl join-token -q worker') 10.99.0.1:2377 >/dev/null"
  on 1 'swarmctl network create --attachable net >/dev/null'
  sandbox 1 s1 net; sandbox 2 s2 net
}

behind_nat() { # This host is the gateway, and picks random ports.
  on 2 'swarmctl leave >/dev/null; ip addr flush dev eth0; ip addr add 192.168.7.2/24 dev eth0; ip route add default via 192.168.7.254'
  ip link set wire2 nomaster; ip addr add 192.168.7.254/24 dev wire2; sysctl -qw net.ipv4.ip_forward=1
  nft 'table ip gateway {
    chain translate { type nat hook postrouting priority 100; iifname wire2 masquerade random; }
    chain protect { type filter hook forward priority 0; oifname wire2 ct state new drop; }; }'
  check "encryption is turned on" on 1 'swarmctl update --encryption on'
  join_with ''
  check "the worker behind NAT is reached" within 60 pings 1 s1 s2
  on 1 'ip link del swarm-wg'
  check "it reopens a tunnel that its peer has forgotten" within 60 pings 1 s1 s2
  on 2 'swarmctl rm -f s2; swarmctl leave; ip addr flush dev eth0; ip addr add 10.99.0.2/24 dev eth0' >/dev/null
  on 1 'swarmctl rm -f s1; swarmctl leave --force' >/dev/null
  ip link set wire2 master wire
}

over_ipv6() {
  for id in 1 2; do on $id "ip addr add fd99::$id/64 dev eth0 nodad"; done
  on 1 'swarmctl init --advertise-addr 10.99.0.1 --data-path-addr fd99::1 >/dev/null'
  join_with '--data-path-addr fd99::2'
  check "IPv6 carries clear text" within 60 pings 1 s1 s2
  check "encryption is turned on" on 1 'swarmctl update --encryption on'
  check "the sandbox has the new MTU" within 30 mtu_of 1 s1 1338
  capture; check "the largest packet arrives" inside 1 s1 'ping -q -M do -s 1310 -c 2 -W 5 s2'; captured
  check "it is sent neither in fragments nor as clear text" none 'ip6[6] = 44 or udp port 4789'
  check "encryption is turned off" on 1 'swarmctl update --encryption off'
  check "pings are answered" pings 1 s1 s2
}

cluster 2; behind_nat; over_ipv6
exit $FAILED
