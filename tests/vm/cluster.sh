#!/usr/bin/env bash
# Tests encrypted networks with real daemons in three virtual machines, also with a removed node, a
# killed daemon and a smaller MTU. This script is a stranger on the same wire: it captures packets and sends forged ones.
# SWARM_BIN_DIR: where swarmd and swarmctl are (default: target/release).
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/swarm.sh"
. "$(dirname "$0")/frame.sh"

formed() {
  WITHOUT_ESP=3 cluster 3
  on 1 'swarmctl network create --attachable --opt encrypted secret; swarmctl network create --attachable --opt encrypted=false open' >/dev/null
  SECRET=$(vni secret); OPEN=$(vni open)
  for id in 1 2 3; do sandbox $id p$id open; done; for id in 1 2; do sandbox $id s$id secret; done
  check "a kernel without ESP refuses the network and says why" grep -q '"secret" is encrypted.*this kernel' <<<"$(on 3 'swarmctl run --network secret -- true' || true)"
  # With the path, because busybox would run its own `ip`.
  check "machine 3 has built nothing of that network" is "$(on 3 'for n in $(ls -d /run/swarmd/netns/* | grep -v datapathtest); do nsenter --net=$n /bin/ip -o link show type vxlan 2>/dev/null; done' | grep -c .)" 1
  on 3 'mv /lib/hidden /lib/modules'
  check "with the modules, machine 3 accepts the next sandbox" sandbox 3 s3 secret
  for id in 1 2 3; do check "machine $id has verified encryption with the others" within 30 encrypts_with_others $id; done
  check "network inspect shows verified encryption with each peer" is "$(on 1 'swarmctl network inspect secret' | grep -c 'encrypted and verified')" 2
}

only_esp() {
  capture
  for pair in '1 s1 s2' '1 s1 s3' '2 s2 s3' '3 s3 s1'; do check "ping by name, encrypted: $pair" pings $pair; done
  for pair in '1 p1 p2' '2 p2 p3' '3 p3 p1'; do check "ping by name, unencrypted: $pair" pings $pair; done
  check "a file through TCP, encrypted" fetched 1 s1 2 s2
  captured
  check "no unencrypted packet of the encrypted network on the wire" none "$(clear_of "$SECRET")"
  check "the encrypted network sends ESP packets" above "$(seen esp)" 500
  check "the unencrypted network sends unencrypted packets" above "$(seen "$(clear_of "$OPEN")")" 17
}

fetched() { # fetched ID SANDBOX FROM_ID FROM_SANDBOX: 1 MiB arrives unchanged
  on "$3" 'dd if=/dev/urandom of=/tmp/sent bs=64k count=16 2>/dev/null'
  inside "$3" "$4" "sh -c 'busybox nc -l -p 5000 </tmp/sent >/dev/null 2>&1 &'"
  within 10 inside "$1" "$2" "bash -c 'cat </dev/tcp/$4/5000 >/tmp/got'"
  is "$(on "$1" 'md5sum </tmp/got')" "$(on "$3" 'md5sum </tmp/sent')"
}

right_size() { # An underlay of 1500 bytes carries 1416 (core/overlay/src/mtu.rs).
  check "the interface has the right MTU" mtu_of 1 s1 1416
  capture; check "the largest packet arrives" inside 1 s1 'ping -q -M do -s 1388 -c 2 -W 2 s2'; captured
  check "the largest packet is not sent in fragments" none 'ip[6:2] & 0x3fff != 0'
  check "a larger one is refused by the sender's kernel" not inside 1 s1 'ping -q -M do -s 1389 -c 1 -W 2 s2'
  check "if it may be fragmented, a larger one arrives" inside 1 s1 'ping -q -M dont -s 3000 -c 2 -W 2 s2'
  for id in 1 2; do on $id 'ip link set eth0 mtu 1400'; done
  for id in 1 2; do check "the MTU follows the underlay on machine $id" within 10 mtu_of $id s$id 1316; done
  check "the largest packet for the smaller MTU arrives" inside 1 s1 'ping -q -M do -s 1288 -c 2 -W 2 s2'
  for id in 1 2; do on $id 'ip link set eth0 mtu 1500'; done
  for id in 1 2; do check "the MTU returns on machine $id" within 10 mtu_of $id s$id 1416; done
}

# Counts datagrams to port 7777 that arrive in the sandboxes s2 and p2.
count_forged() { for name in s2 p2; do inside 2 $name 'nft "add table inet t; add chain inet t in { type filter hook input priority 0; }; add rule inet t in udp dport 7777 counter"'; done; }
taken() { inside 2 "$1" 'nft list chain inet t in' | sed -n 's/.*counter packets \([0-9]*\).*/\1/p'; }
throw() { dd if="$1" bs=1500 2>/dev/null >/dev/udp/10.99.0.2/4789; }

forgeries() {
  count_forged
  printf "$(forged "$SECRET" "$(mac 1 s1)" "$(mac 2 s2)" "$(address 1 s1)" "$(address 2 s2)")" >"$WORK/secret.frame"
  printf "$(forged "$OPEN" "$(mac 1 p1)" "$(mac 2 p2)" "$(address 1 p1)" "$(address 2 p2)")" >"$WORK/open.frame"
  # The host would drop frames while it waits for the machine's MAC.
  check "machine 2 answers the stranger" within 10 ping -q -c 1 -W 1 10.99.0.2
  capture; throw "$WORK/secret.frame"; throw "$WORK/open.frame"; captured
  check "two frames of a stranger were on the wire" is "$(seen udp port 4789 and src 10.99.0.254)" 2
  check "neither frame was accepted" is "$(taken s2) $(taken p2)" '0 0'
  nft 'add table ip forge; add chain ip forge out { type filter hook postrouting priority 300; }; add rule ip forge out udp dport 4789 ip saddr set 10.99.0.1'
  throw "$WORK/open.frame"; throw "$WORK/secret.frame"
  check "the unencrypted network accepts its frame from a member's address, so the frame is valid" within 5 test_taken p2 1
  check "the encrypted network does not accept its frame from there" is "$(taken s2)" 0
  nft delete table ip forge
  local bytes; bytes=$(base64 -w0 "$WORK/secret.frame")
  capture; on 1 "echo $bytes | base64 -d >/tmp/frame; bash -c 'dd if=/tmp/frame bs=1500 >/dev/udp/10.99.0.2/4789' 2>/dev/null || true"; captured
  check "a program cannot send VXLAN packets" none "$(clear_of "$SECRET")"
  check "the encrypted network accepted no packet of that program" is "$(taken s2)" 0
}
test_taken() { is "$(taken "$1")" "$2"; }

load() { (LONGEST=150 inside 1 s1 "ping -q -i 0.05 -c $1 -W 3 s2" >"$WORK/load" 2>&1 || true) & LOAD=$!; }
lost_none() { wait $LOAD; cat "$WORK/load"; grep -q ' 0% packet loss' "$WORK/load"; }
renewed() { on 1 'grep -c "rotated the cluster.s keys" /run/swarmd.log'; }
renewed_to() { [ "$(renewed)" -ge "$1" ]; }

rotated() {
  local before; before=$(renewed)
  on 1 'swarmctl update --key-rotation 10s >/dev/null'; load 600
  check "three rotations" within 60 renewed_to $((before + 3))
  check "no ping was lost" lost_none
  on 1 'swarmctl update --key-rotation 12h >/dev/null'
  check "the newest key is verified in the end" within 60 encrypts 1 2 3
}

disturbed() { # Keys change while packets are lost, and while a machine is cut off
  local before; before=$(renewed)
  on 1 'swarmctl update --key-rotation 10s >/dev/null'
  on 2 'modprobe sch_netem; tc qdisc add dev eth0 root netem loss 10%'; load 500
  check "two rotations while 10 % of packets are lost" within 60 renewed_to $((before + 2))
  check "no more pings are lost than that explains" lost_at_most 20
  before=$(renewed); on 2 'tc qdisc replace dev eth0 root netem loss 100%'
  check "two rotations while a machine is cut off" within 60 renewed_to $((before + 2))
  on 2 'tc qdisc del dev eth0 root'; on 1 'swarmctl update --key-rotation 12h >/dev/null'
  check "machine 2 is reached again" within 30 pings 1 s1 s2
  for id in 1 2 3; do check "machine $id has verified the newest keys" within 60 encrypts_with_others $id; done
}
lost_at_most() { wait $LOAD; cat "$WORK/load"; [ "$(sed -n 's/.* \([0-9]*\)\(\.[0-9]*\)\?% packet loss.*/\1/p' "$WORK/load")" -le "$1" ]; }

firewalled() { # A firewall that drops ESP is named, and so is nothing else.
  check "doctor finds nothing in a healthy cluster" within 30 found ""
  on 2 'nft "add table inet fw; add chain inet fw in { type filter hook input priority 0; }; add rule inet fw in meta l4proto esp ip saddr 10.99.0.1 drop"'
  check "doctor names the nodes between which ESP is lost" within 60 found 'encrypted-lost Encrypted packets (ESP) between vm1 and vm2 are lost.'
  on 2 'nft delete table inet fw'
  check "the finding goes with the firewall's rule" within 30 found ""
}

killed() {
  load 300; sleep 2; on 2 'kill -9 $(pidof swarmd)'; sleep 2; daemon 2
  check "no ping was lost while the daemon was down" lost_none
  for id in 1 2 3; do check "machine $id has verified the new keys" within 60 encrypts_with_others $id; done
  check "pings in the other direction work" pings 2 s2 s1
}

in_s3() { on 3 'for p in $(pidof sleep); do nsenter -t $p -n ip -o addr | grep -q "inet '"$S3"'" && exec nsenter -t $p -n '"$1"'; done; exit 9'; }

has_no_peer() { local said; said=$(on 1 'swarmctl info') && ! grep "$1" <<<"$said"; }

removed() { # A removed node's keys are useless.
  local before; before=$(renewed); S3=$(address 3 s3); S1=$(address 1 s1)
  inside 1 s1 "nft 'add table inet t; add chain inet t in { type filter hook input priority 0; }; add rule inet t in ip saddr $S3 counter'"
  check "before the removal, packets of machine 3 are accepted" in_s3 "ping -c 1 -W 2 $S1"
  on 3 'kill -9 $(pidof swarmd)'; on 1 'swarmctl node rm --force vm3 >/dev/null'
  check "the removal renews the secrets at once" within 5 renewed_to $((before + 1))
  check "the removed node is no longer a peer" within 10 has_no_peer vm3
  local taken; taken=$(inside 1 s1 'nft list chain inet t in' | grep counter)
  capture; check "the removed node gets no answer" not in_s3 "ping -c 3 -i 0.3 -W 1 $S1"; captured
  check "the removed node still sends ESP packets" above "$(seen esp and src 10.99.0.3)" 0
  # Machine 3 uses its own security association with another member's address, because ESP does not protect the outer address.
  on 3 'nft "add table ip f; add chain ip f out { type filter hook postrouting priority -300; }; add rule ip f out udp dport 4789 ip saddr set 10.99.0.2"'
  capture; check "with another member's address, the removed node gets no answer either" not in_s3 "ping -c 3 -i 0.3 -W 1 $S1"; captured
  check "its packets with that address were on the wire" above "$(seen 'esp and src 10.99.0.2 and dst 10.99.0.1 and ether src 52:54:00:99:00:03')" 0
  check "no packet of the removed node was accepted" is "$(inside 1 s1 'nft list chain inet t in' | grep counter)" "$taken"
  check "the other machines still reach each other" pings 1 s1 s2
}

formed; only_esp; right_size; forgeries; rotated; disturbed; firewalled; killed; removed
[ $FAILED = 0 ] || for id in 1 2 3; do echo "--- end of the log of machine $id"; on $id 'tail -n 15 /run/swarmd.log'; done
echo "      $SECONDS s"
exit $FAILED
