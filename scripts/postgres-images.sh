#!/usr/bin/env bash
# Prints a directory with stand-ins for the images postgres:17 and postgres:18, and creates it on first use. 17.tar and 18.tar are root
# file systems made of conda-forge's PostgreSQL and this machine's BusyBox and Bash. The tests set PATH, PGDATA and the entrypoint.
set -euo pipefail
script=$(realpath "$0")
tools=$(realpath -m "$(dirname "$0")/../target/tools")
out=$tools/postgres-images
mkdir -p "$out"
exec 9>"$out.lock"
flock 9
# `cp --parents` looks for the parents below the working directory.
cd /

# Does what the guides need of the public image's entrypoint. The scripts for the first start can only be SQL.
print_entrypoint() {
  cat <<'END'
#!/bin/bash -e
[ "$1" = postgres ] || exec "$@"
if [ "$UID" = 0 ]; then
  mkdir -p "$PGDATA"
  chown -R postgres "$PGDATA"
  chmod 700 "$PGDATA"
  exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  initdb --auth trust --pwfile "$POSTGRES_PASSWORD_FILE" --encoding UTF8 --no-locale --set listen_addresses='*'
  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
  pg_ctl start -o '-h ""'
  shopt -s nullglob
  for file in /docker-entrypoint-initdb.d/*.sql; do psql -v ON_ERROR_STOP=1 -f "$file"; done
  pg_ctl stop
fi
exec "$@"
END
}

create() {
  local prefix=$tools/postgresql-$1
  local root=$out/$1
  [ -x "$prefix/bin/postgres" ] || micromamba create -qy -p "$prefix" -c conda-forge "postgresql=$1"
  mkdir -p "$root"/{bin,etc,tmp,run/postgresql,usr/local/bin,var/lib/postgresql}
  chmod 1777 "$root"/{tmp,run/postgresql,var/lib/postgresql}
  printf 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n' >"$root/etc/passwd"
  cp /bin/busybox /bin/bash "$root/bin/"
  for applet in $(/bin/busybox --list | grep -vx busybox); do ln -s busybox "$root/bin/$applet"; done

  local programs=("$prefix"/bin/{postgres,initdb,psql,pg_{ctl,isready,basebackup,dump,dumpall}})
  local modules=("$prefix"/lib/{plpgsql,dict_snowball,libpqwalreceiver}.so)
  cp -aL --parents "${programs[@]}" "${modules[@]}" /usr/bin/setpriv "$root"
  cp -aL --parents "$prefix"/share/{*.sql,*.txt,*.sample,*.bki,extension/plpgsql*,timezonesets,tsearch_data,zoneinfo/UTC} "$root"
  ldd "${programs[@]}" "${modules[@]}" /bin/bash /usr/bin/setpriv | grep -o '[[:space:]]/[^ ]*' \
    | xargs realpath --no-symlinks | sort -u | xargs cp -L --parents -t "$root"
  # The directories above the prefix may be private.
  chmod -R a+rX "$root"
  ln -s "${programs[@]}" "$root/usr/local/bin/"
  print_entrypoint | install /dev/stdin "$root/usr/local/bin/docker-entrypoint.sh"
  tar -C "$root" -cf "$root.tar" .
  rm -r "$root"
}

if ! cmp -s "$script" "$out.made-by"; then
  rm -rf "${out:?}"/* "$out.made-by"
  umask 022
  { create 17; create 18; } >&2
  cp "$script" "$out.made-by"
fi
echo "$out"
