#!/usr/bin/env bash
# Runs the end-to-end tests that use Docker on each supported engine and image store, and those that use Podman on Podman 5 with netavark.
# test-engines.sh "trixie containerd" podman runs only these. Fails at the end if any run has failed.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
# Debian 12 has Docker 20.10, which has no containerd store. trixie has 26, and forky 28.
runs=("installed classic" "trixie classic" "trixie containerd" "forky classic" "forky containerd" podman)
[ $# -eq 0 ] || runs=("$@")
podman_dir=$PWD/target/tools/podman
e2e=(cargo test --locked --workspace --test e2e --)
# The modules that start an engine, by themselves or through the helpers in services.rs.
mapfile -t docker_tests < <(cd tests/e2e && grep -rlE 'swarm_tests::docker|crate::services' . | sed -E 's#^\./##; s#/#::#g; s#\.rs$#::#')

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
  binary=dockerd tests=("${docker_tests[@]}")
  [ "$name" != podman ] || binary=$podman_dir/bin/podman tests=(runtimes::)
  if version=$(with_engine "$name" "$binary" --version) && with_engine "$name" "${e2e[@]}" "${tests[@]}"; then
    result=passed
  else
    result=FAILED status=1
  fi
  results+=("$result: $name (${version:-engine not available})")
done
printf '%s\n' "${results[@]}"
exit $status
