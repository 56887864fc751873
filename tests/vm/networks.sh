#!/usr/bin/env bash
# Tests policies, clients' addresses and added subnets on encrypted networks, with real daemons in three virtual machines.
# SWARM_BIN_DIR: where swarmd and swarmctl are (default: target/release).
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/swarm.sh"

server() { on "$1" "swarmctl run -d --name $2 --network secret $3 -- httpd -f -p 80 -h /etc >/dev/null"; } # server ID NAME FLAGS
fetches() { inside "$1" "$2" "timeout 5 wget -qO- http://$3/passwd"; } # fetches ID NAME OTHER

formed() {
  cluster 3
  on 1 'swarmctl network create --opt encrypted --subnet 10.9.0.0/29 secret' >/dev/null
  server 1 db '--label swarm.allow-from=web:80,late'
  server 2 web '-p 8080:80 --label swarm.keep-client-ip=true'
  sandbox 3 other secret
  for id in 1 2 3; do check "machine $id has verified encryption with the others" within 60 encrypts_with_others $id; done
}

policy() {
  check "a listed caller connects" within 20 fetches 2 web db
  check "it cannot use another protocol" not pings 2 web db
  check "another caller cannot connect" not fetches 3 other db
  check "the protected sandbox gets its replies" pings 1 db other
  check "policy ls names the denied caller" grep -q 'other to 80/tcp' <<<"$(on 1 'swarmctl policy ls')"
}

client_address() {
  inside 2 web 'nft "add table ip t; add chain ip t in { type filter hook input priority 0; }; add rule ip t in tcp dport 80 ip saddr != 10.99.0.254 drop"'
  for id in 1 2 3; do
    check "the client's address arrives through machine $id" within 30 timeout 5 busybox wget -qO- "http://10.99.0.$id:8080/passwd"
  done
  inside 2 web 'nft delete table ip t'
}

growth() {
  sandbox 3 fourth secret; sandbox 3 fifth secret
  check "the network is full" not sandbox 3 late secret
  on 1 'swarmctl network update --subnet-add 10.9.1.0/24 secret' >/dev/null
  check "it has room after a subnet is added" sandbox 3 late secret
  check "the new sandbox reaches an old one that lists it" within 20 fetches 3 late db
  check "an old sandbox reaches the new one" pings 2 web late
}

formed
capture; policy; client_address; growth; captured
check "the network sent ESP packets" test "$(seen esp)" -gt 0
check "it sent no unencrypted packet" test "$(seen "$(clear_of "$(vni secret)")")" = 0
[ $FAILED = 0 ] || for id in 1 2 3; do echo "--- end of the log of machine $id"; on $id 'tail -n 15 /run/swarmd.log'; done
echo "      $SECONDS s"
exit $FAILED
