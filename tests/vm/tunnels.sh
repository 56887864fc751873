#!/usr/bin/env bash
# Switches the cluster's encryption with the kernel's WireGuard, under load, and kills the leader in each phase. The machines are too
# slow for Docker, so sandboxes send the requests. One network uses IPsec while the switch is off.
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/swarm.sh"
export DAEMON_FLAGS='--election-timeout 2s'

formed() {
  cluster 3
  on 1 'swarmctl update --dispatcher-heartbeat 10s && swarmctl node promote vm2 vm3' >/dev/null
  on 1 'swarmctl network create --attachable open && swarmctl network create --attachable --opt encrypted secret' >/dev/null
  on 2 'yes marker-of-response | head -n 500 >/tmp/page'
  # Loading the modules can take an emulated machine longer than a sandbox waits.
  check "the server starts" within 120 on 2 'swarmctl run -d --name web --network open --network secret -p 8080:80 -- httpd -f -h /tmp'
  check "a client starts" within 120 sandbox 1 p1 open
  check "a client with IPsec starts" within 120 sandbox 3 s3 secret
  check "IPsec works" within 60 pings 3 s3 web
  check "the published port works" within 60 fetch 10.99.0.1
}

fetch() { timeout 20 busybox wget -Y off -qO- "http://$1:8080/page?marker-of-request" | grep -c marker-of-response | grep -qx 500; }

requests() {
  while sleep 0.3; do for id in 1 3; do if fetch 10.99.0.$id; then echo served; else echo "lost at $SECONDS s"; fi; done; done
}

start_load() {
  requests >"$WORK/requests" 2>&1 & STARTED="$STARTED $!"
  inside 1 p1 "dash -c 'setsid ping -n -i 0.2 web >/tmp/pings 2>&1 &'"
  inside 3 s3 "dash -c 'setsid ping -n -i 0.2 web >/tmp/pings 2>&1 &'"
}

answered() { on "$1" 'cat /tmp/pings' | sed -n 's/.*bytes from.*icmp_seq=\([0-9]*\).*/\1/p' | sort -nu; }
has_answer_after() { above "$(answered "$1" | tail -n 1)" "$2"; }
has_all_pings() {
  local last; last=$(answered "$1" | tail -n 1)
  within 20 has_answer_after "$1" $((last + 5)) && diff <(seq "$last") <(answered "$1" | head -n "$last")
}

phases_ended_by() { on "$1" 'grep -c "confirmed a phase of encryption" /run/swarmd.log' || true; }
has_state() { is "$(on 1 'swarmctl info --format {{.Cluster.Encryption.State}}')" "$1"; }
crash() { on "$1" 'kill -9 $(pidof swarmd)'; daemon "$1"; echo "      killed the leader vm$1"; }

switch_and_kill_leaders() { # A leader logs each phase that it ends, so a new line means that the next one has begun.
  local id leader command ended=()
  for id in 1 2 3; do ended[id]=$(phases_ended_by $id); done
  leader=$(on 1 'swarmctl node ls' | sed -n 's/.* vm\([0-9]\) .*Leader.*/\1/p')
  LONGEST=600 on 1 "swarmctl update --encryption $1" >"$WORK/switch" & command=$!
  check "the switch begins" within 60 has_state switching
  crash "$leader"
  while kill -0 $command 2>/dev/null; do
    for id in 1 2 3; do
      [ "$(phases_ended_by $id)" = "${ended[id]}" ] || { crash $id; ended[id]=$(phases_ended_by $id); }
    done
    sleep 0.3
  done
  check "encryption is turned $1" wait $command
  sed 's/^/      /' "$WORK/switch"
  check "no request was lost" is "$(sort -u "$WORK/requests")" served
  check "no ping was lost" has_all_pings 1
  check "no ping was lost on the network with IPsec" has_all_pings 3
  check "doctor finds nothing" within 120 found ""
}

capture_load() { capture; check "requests are served" fetch 10.99.0.3; check "pings are answered" pings 3 s3 web; captured; }
markers() { tcpdump -nA -r "$WORK/wire.pcap" not host 10.99.0.254 2>/dev/null | grep -oE 'marker-of-(request|response)' | sort -u | wc -l; }

turned_on() {
  switch_and_kill_leaders on
  check "the device is the kernel's" on 1 'ip link show type wireguard | grep swarm-wg'
  for id in 1 2 3; do check "machine $id has verified its tunnels" within 60 encrypts_with_others $id; done
  capture_load
  check "the wire shows no marker" is "$(markers)" 0
  check "only WireGuard and the control plane are left" none 'ip and not host 10.99.0.254 and not udp port 4790 and not tcp port 2377'
  check "running sandboxes have the new MTU" within 30 mtu_of 1 p1 1390
  capture; check "the largest packet arrives" inside 1 p1 'ping -q -M do -s 1362 -c 2 -W 5 web'; captured
  check "it is not sent in fragments" none 'ip[6:2] & 0x3fff != 0'
}

turned_off() {
  switch_and_kill_leaders off
  capture_load
  check "the wire shows the markers" is "$(markers)" 2
  check "the encrypted network uses IPsec again" above "$(seen esp)" 5
  check "it sends no clear text" none "$(clear_of "$(vni secret)")"
  check "the device is gone" not on 1 'ip link show swarm-wg'
}

is_cut_off() { on "$1" 'before=$(grep -c "bytes from" /tmp/pings); sleep 3; [ $before = $(grep -c "bytes from" /tmp/pings) ]'; }

fails_closed() {
  LONGEST=300 check "encryption is turned on again" on 1 'swarmctl update --encryption on'
  capture; on 1 'kill -9 $(pidof swarmd); ip link del swarm-wg'
  check "a machine without its device is cut off" within 20 is_cut_off 1
  daemon 1
  check "its daemon repairs the tunnels" within 60 pings 1 p1 web
  captured
  check "no clear text has left in between" none udp port 4789
  on 1 'swarmctl node demote vm3' >/dev/null; on 3 'kill -9 $(pidof swarmd)'
  check "tunnels work without the daemon" not is_cut_off 3
  check "the node is removed" within 60 on 1 'swarmctl node rm --force vm3'
  check "the removed node is cut off" within 30 is_cut_off 3
}

formed; start_load; turned_on; turned_off; fails_closed
[ $FAILED = 0 ] || for id in 1 2 3; do echo "--- end of the log of machine $id"; on $id 'tail -n 40 /run/swarmd.log'; done
echo "      $SECONDS s"
exit $FAILED
