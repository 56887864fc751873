#!/usr/bin/env bash
# Applies known bugs, one at a time, to a copy of the last commit. The test named for each bug must fail with the expected
# message. This shows that the tests still find such bugs. tests/README.md describes them.
#   planted.sh            all of them (about an hour; root)
#   planted.sh NAME…      these
#   planted.sh --check    only checks that each patch still applies
set -uo pipefail
cd "$(dirname "$0")/.." || exit
patches=$PWD/tests/planted
place=$PWD/target/planted
source=$place/source

# The test that must find each bug, the expected message, and the settings.
run_test_for() {
  case $1 in
    early-acknowledgement) finds crash nothing_acknowledged_is_lost_by_a_power_cut 'was acknowledged|committed, ' CRASH_SEED=1 ;;
    unsynced-vote) finds crash no_vote_is_lost_by_a_power_cut 'vote [0-9]+ was acknowledged' CRASH_SEED=1 ;;
    disorder) finds chaos cluster_under_faults 'not linearizable|\(I[0-9]+' CHAOS_SEED=1 CHAOS_SECONDS=30 ;;
    stale-read) finds chaos cluster_under_faults 'not linearizable' CHAOS_SEED=1 CHAOS_SECONDS=60 ;;
    fresh-retry) finds managers thousand_changes 'the change was rejected' ;;
    exclusive-fdb) finds chaos cluster_under_faults '\(I11\)' CHAOS_SEED=1 CHAOS_SECONDS=20 ;;
    stale-backup) finds chaos soak::site 'acknowledged rows are missing' SOAK_MINUTES=3 SOAK_ONLY='Restore None' ;;
    false-success) finds chaos soak::site 'the exit code disagrees' SOAK_MINUTES=1 SOAK_ONLY='Crash None' ;;
    kept-containers) finds chaos soak::site 'keep growing: .*containers' SOAK_MINUTES=4 SOAK_ONLY='Code None' ;;
    address-reuse) finds sim every_seed 'given out again' SIM_SEEDS=200 ;;
    silent-removal) finds sim every_seed 'endpoints according to events|holds another assignment' SIM_SEEDS=200 ;;
    erased-too-early) finds sim every_seed 'Raft counts on it' SIM_SEEDS=200 ;;
    level-too-early) finds sim every_seed 'cannot read commands' SIM_SEEDS=200 ;;
    good-too-soon) finds planner the_next_task_waits_until_the_last_one_is_good 'the monitor time' ;;
    lost-for-ever) finds planner tasks_of_a_lost_node_run_elsewhere 'h0 h0 h1 h3 h4' ;;
    too-many-at-once) finds simulation every_seed 'O1: .* down at once' SIM_SEEDS=500 ;;
    stop-before-pull) finds simulation every_seed 'O1: .* before its replacement' SIM_SEEDS=500 ;;
    drain-starts-first) finds simulation every_seed 'O[29]: ' SIM_SEEDS=500 ;;
    late-failure-ignored) finds simulation every_seed 'O3: ' SIM_SEEDS=500 ;;
    scale-down-keeps-broken) finds simulation every_seed 'O4: ' SIM_SEEDS=500 ;;
    attempts-per-node) finds simulation every_seed 'O5: ' SIM_SEEDS=500 ;;
    silent-full-network) finds simulation every_seed 'O6: ' SIM_SEEDS=500 ;;
    volume-forgotten) finds simulation every_seed 'away from its data' SIM_SEEDS=500 ;;
    second-writer) finds simulation every_seed 'O9: ' SIM_SEEDS=500 ;;
    empty-volume) finds simulation every_seed 'O10: ' SIM_SEEDS=500 ;;
    started-is-stable) finds simulation every_seed 'O1: .* given up' SIM_SEEDS=500 ;;
    *) echo "no test is named for $1 in $0" >&2; return 2 ;;
  esac
}

# finds PROGRAM TEST MESSAGE SETTING…: returns 0 if the test fails with this message, 1 if it passes, 2 if it fails with
# another message or cannot be run.
finds() {
  local program=$1 test=$2 words=$3
  shift 3
  local where=(--workspace --test "$program")
  [ "$program" != planner ] || where=(-p swarm-planner --lib)
  [ "$program" != simulation ] || where=(-p swarm-planner --test simulation)
  # The simulation of releases is much slower, and would run on after the other has found the bug.
  local skip=()
  [ "$program" != simulation ] || skip=(--skip of_releases)
  echo "$* cargo test ${where[*]} $test"
  [ "$program" != chaos ] || cargo_in build --workspace --bins || return 2
  cargo_in test --no-run "${where[@]}" || return 2
  (cd "$source" && env "$@" cargo test --locked "${where[@]}" "$test" -- --nocapture "${skip[@]}") >"$log" 2>&1 && return 1
  grep -m 3 -E "$words" "$log" && return 0
  echo "the test failed with another message than $words; its output is in $log"
  grep -m 1 -A 10 'panicked at' "$log"
  return 2
}

cargo_in() {
  local verb=$1
  shift
  (cd "$source" && cargo "$verb" --locked "$@") >"$log" 2>&1 || { tail -n 20 "$log"; return 1; }
}

copy() {
  mkdir -p "$place"
  [ -d "$source" ] || git clone -q --shared "$PWD" "$source" || return
  git -C "$source" fetch -q origin HEAD && git -C "$source" reset -q --hard FETCH_HEAD
}

check() {
  local stale=0 patch
  for patch in "$patches"/*.patch; do
    git apply --check "$patch" || { echo "$patch does not apply any more: change it so that it adds the same bug again" >&2; stale=1; }
  done
  return $stale
}

if [ "${1:-}" = --check ]; then
  check
  exit
fi
# shellcheck disable=SC2046 # one argument per name
[ $# -gt 0 ] || set -- $(basename -a -s .patch "$patches"/*.patch)
export CARGO_TARGET_DIR=$place/build
missed=0
for name; do
  echo "--- $name"
  log=$place/$name.log
  copy && git -C "$source" apply "$patches/$name.patch" && run_test_for "$name"
  case $? in
    0) echo "--- $name: found" ;;
    1) echo "--- $name: NOT FOUND"; missed=$((missed + 1)) ;;
    *) echo "--- $name: no result (see above)"; missed=$((missed + 1)) ;;
  esac
done
[ $missed -eq 0 ] || { echo "$missed of $# planted bugs were not found" >&2; exit 1; }
