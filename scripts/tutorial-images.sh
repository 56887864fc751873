#!/usr/bin/env bash
# Prints a directory with stand-ins for the public images of the tutorials, and creates it on first use. They are root file systems made
# of this machine's BusyBox, Python and PostgreSQL, so their versions differ from the tags. The one for Python has the example's wheels,
# so that its `pip install` needs no network.
set -euo pipefail
script=$(realpath "$0")
requirements=$(realpath "$(dirname "$0")/../deploy/examples/shop/requirements.txt")
out=$(realpath -m "$(dirname "$0")/../target/tools/tutorial-images")
mkdir -p "$out"
exec 9>"$out.lock"
flock 9
# `cp --parents` looks for the parents below the working directory.
cd /

begin() {
  root=$out/$1
  mkdir -p "$root"/{bin,etc,tmp,run/postgresql,var,usr/bin}
  chmod 1777 "$root"/{tmp,run/postgresql}
  ln -s ../run "$root/var/run"
  cp /bin/busybox "$root/bin/"
  for applet in $(/bin/busybox --list | grep -vx busybox); do ln -s busybox "$root/bin/$applet"; done
  printf 'root:x:0:0::/:/bin/sh\npostgres:x:999:999::/tmp:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n' >"$root/etc/passwd"
}

# Copies the shared libraries that these files need.
add_libraries() { ldd "$@" | grep -o '[[:space:]]/[^ ]*' | sort -u | xargs cp -L --parents -t "$root"; }

finish() {
  tar -C "$root" -cf "$root.tar" .
  rm -r "$root"
}

create_python() {
  begin python
  local library
  library=$(/usr/bin/python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
  cp -L --parents /usr/bin/python3 "$root"
  cp -a --parents "$library" "$root"
  rm -rf "$root$library"/{test,config-*,EXTERNALLY-MANAGED}
  add_libraries /usr/bin/python3 "$library"/lib-dynload/*.so /lib/"$(uname -m)"-linux-gnu/lib{pthread.so.0,dl.so.2,rt.so.1,resolv.so.2}
  cp -L --parents /lib/"$(uname -m)"-linux-gnu/lib{pthread.so.0,dl.so.2,rt.so.1,resolv.so.2,gcc_s.so.1} "$root"
  local pip=(python3 -m pip --quiet --disable-pip-version-check)
  "${pip[@]}" download --only-binary :all: --python-version "${library##*python}" --dest "$root/wheels" --requirement "$requirements"
  "${pip[@]}" install --no-compile --target "$root/usr/lib/python3/dist-packages" pip
  printf '#!/bin/sh\nexec python3 -m pip "$@" --no-index --find-links /wheels --no-compile\n' >"$root/usr/bin/pip"
  chmod +x "$root/usr/bin/pip"
  finish
}

create_postgres() {
  begin postgres
  local version
  version=$(find /usr/lib/postgresql -mindepth 1 -maxdepth 1 -printf '%f\n' | sort -n | tail -n 1)
  local programs=(/usr/lib/postgresql/"$version"/bin/{postgres,initdb,pg_isready})
  cp -aL --parents "${programs[@]}" "/usr/share/postgresql/$version" /usr/share/zoneinfo/UTC \
    /usr/lib/postgresql/"$version"/lib/{plpgsql,dict_snowball}.so "$root"
  ln -s "${programs[@]}" "$root/usr/bin/"
  add_libraries "${programs[@]}"
  install -d -o 999 -g 999 -m 700 "$root/var/lib/postgresql/data"
  cat >"$root/usr/bin/start" <<'END'
#!/bin/sh -e
export PGDATA=/var/lib/postgresql/data
if [ ! -s $PGDATA/PG_VERSION ]; then
  initdb --auth scram-sha-256 --pwfile "$POSTGRES_PASSWORD_FILE" --encoding UTF8 --no-locale --no-sync
  echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
fi
exec postgres -c listen_addresses='*' -c jit=off
END
  chmod +x "$root/usr/bin/start"
  finish
}

if ! cat "$script" "$requirements" | cmp -s - "$out.made-by"; then
  rm -rf "${out:?}"/* "$out.made-by"
  umask 022
  { begin busybox; finish; create_python; create_postgres; } >&2
  cat "$script" "$requirements" >"$out.made-by"
fi
echo "$out"
