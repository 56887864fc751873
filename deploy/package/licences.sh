#!/usr/bin/env bash
# licences.sh: prints the licenses of all libraries that are linked into the binaries. Each text appears once, with its
# libraries. Most licenses require this when a binary is distributed.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$0")/../.."
sources=${CARGO_HOME:-$HOME/.cargo}/registry/src
libraries=$(cargo tree --locked -e normal --prefix none -f '{p} {l}' -p swarmd -p swarmctl -p swarm-cni |
  grep -v ' (/' | sed 's/ (proc-macro)//; s/ (\*)$//; /^$/d' | sort -u)

declare -A owner users texts
while read -r name version licence; do
  files=("$sources"/*/"$name-${version#v}"/{LICEN[SC]E,COPYING,COPYRIGHT,NOTICE,licen[sc]e}*)
  [ ${#files[@]} -gt 0 ] || echo "$name ${version#v} ships no license text. Its license: $licence"
  for file in "${files[@]}"; do [ ! -f "$file" ] || owner[$file]=$name; done
done <<<"$libraries"

while read -r sum file; do
  texts[$sum]=$file
  users[$sum]+=" ${owner[$file]}"
done < <(md5sum "${!owner[@]}" | sort -k 2)
for sum in "${!texts[@]}"; do printf '%s\t%s\n' "${users[$sum]}" "${texts[$sum]}"; done | sort |
  while IFS=$'\t' read -r names text; do
    printf '\n====%s\n\n' "$names"
    cat "$text"
  done
