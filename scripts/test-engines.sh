#!/usr/bin/env bash
# Runs the end-to-end tests that use Docker on each supported engine and image store, and those that use Podman on Podman 5 with netavark.
# test-engines.sh "trixie containerd" podman runs only these. Fails at the end if any run has failed.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
# Debian 12 has Docker 20.10, which has no containerd store. trixie has 26, and forky 28.
runs=("installed classic" "trixie classic" "trixie containerd" "forky classic" "forky containerd" podman)
[ $# -eq 0 ] || runs=("$@")
e2e=(cargo test --locked --workspace --test e2e --)
# The modules that start an engine, by themselves or through the helpers in services.rs.
mapfile -t docker_tests < <(cd tests/e2e && grep -rlE 'swarm_tests::docker|crate::services' . | sed -E 's#^\./##; s#/#::#g; s#\.rs$#::#')

run() {
  if [ "$1" = podman ]; then
    local dir=$PWD/target/tools/podman
    { [ -x "$dir/bin/podman" ] || scripts/unpack-podman.sh "$dir"; } && PODMAN_DIR=$dir "${e2e[@]}" runtimes::
  else
    scripts/with-docker.sh "${1% *}" "${1#* }" "${e2e[@]}" "${docker_tests[@]}"
  fi
}

status=0 results=()
for name in "${runs[@]}"; do
  if run "$name"; then results+=("passed: $name"); else results+=("FAILED: $name") status=1; fi
done
printf '%s\n' "${results[@]}"
exit $status
