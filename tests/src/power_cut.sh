# Leaves a test host as a reboot would. Runs in its namespaces, with the cgroup of its containers and its engine's directory.
set -eu
group=$1
data=$2
: "${SWARM_TESTS_WORLD:?this script is only for test hosts}"

# Process 1 and its oldest child keep the namespaces alive.
holder=$(pgrep -o -P 1)
while
  processes=()
  for process in /proc/[0-9]*; do
    case ${process#/proc/} in 1 | "$holder" | "$$") ;; *) processes+=("${process#/proc/}") ;; esac
  done
  [ ${#processes[@]} -gt 0 ]
do
  kill -9 "${processes[@]}" 2>/dev/null || true
  # With cgroup v1, a paused container dies only when it continues.
  for state in /sys/fs/cgroup/freezer/"$group"/*/freezer.state; do echo THAWED 2>/dev/null >"$state" || true; done
  sleep 0.05
done

# The kernel destroys a namespace in the background, and a VXLAN device holds its VNI until then.
for namespace in /run/swarmd/netns/*; do nsenter --net="$namespace" ip link del vxlan0 2>/dev/null || true; done
for link in $(ip -o link | awk -F '[:@ ]+' '$2 != "lo" && $2 != "eth0" { print $2 }'); do ip link del "$link" 2>/dev/null || true; done
nft flush ruleset
for family in -4 -6; do
  ip $family rule | awk -F : '$1 > 0 && $1 < 32766 { print $1 }' | xargs -r -n 1 ip $family rule del priority
done
cut -d ' ' -f 2 /proc/mounts | grep -E "^(/run/(swarmd|docker|containerd)|$data/)" | sort -r | xargs -r -n 1 umount -l
rm -rf --one-file-system /run/swarmd /run/docker* /run/containerd /run/wireguard
