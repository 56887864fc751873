#!/usr/bin/env bash
# Runs the engine-sensitive tests on each supported Docker engine and image store, and the Podman tests on Podman 5 with netavark.
# Arguments such as "trixie containerd" or podman select runs. Fails at the end if any run has failed.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
# Debian 12 has Docker 20.10, which has no containerd store. trixie has 26, and forky 28.
runs=("installed classic" "trixie classic" "trixie containerd" "forky classic" "forky containerd" podman)
[ $# -eq 0 ] || runs=("$@")
podman_dir=$PWD/target/tools/podman

# with_engine RUN COMMAND…: runs a command with the engine of a run, which is unpacked on first use.
with_engine() {
  if [ "$1" = podman ]; then
    { [ -x "$podman_dir/bin/podman" ] || scripts/unpack-podman.sh "$podman_dir" >&2; } && PODMAN_DIR=$podman_dir "${@:2}"
  else
    scripts/with-docker.sh "${1% *}" "${1#* }" "${@:2}"
  fi
}

status=0 results=()
for name in "${runs[@]}"; do
  binary=dockerd tier=docker
  [ "$name" != podman ] || binary=$podman_dir/bin/podman tier=podman
  if version=$(with_engine "$name" "$binary" --version) && with_engine "$name" scripts/run_tests.py "$tier"; then
    result=passed
  else
    result=FAILED status=1
  fi
  results+=("$result: $name (${version:-engine not available})")
done
printf '%s\n' "${results[@]}"
exit $status
