"""Carries out `make package`, `make dist`, `make install` and `make build-macos`. docs/development/packaging.md lists their variables.

    build.py package [deb] [rpm] [tar]   writes the servers' packages to target/package
    build.py dist                        adds this build to the release in target/dist, whose address will be $URL
    build.py install                     makes a release in a temporary directory, and runs its script
    build.py macos CARGO_OPTION…         compiles for Apple silicon on another machine
"""
from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import programs
from packages import FORMATS, Packages, available_formats
from release import Release, checked_url, client_archive
from tools import IS_LINUX, OWN_MACHINE, TARGET, Failure


def package(formats: list[str], work: Path) -> None:
    if unknown := [name for name in formats if name not in FORMATS]:
        raise Failure(f"{unknown[0]} is not deb, rpm or tar")
    directory = Path(os.environ.get("SWARM_PACKAGE_DIR") or TARGET / "package")
    directory.mkdir(parents=True, exist_ok=True)
    for name, contents in Packages(programs.for_servers(), work).make(formats or available_formats()).items():
        (directory / name).write_bytes(contents)
        print(directory / name)


def add_linux(release: Release, built: programs.Programs, work: Path, static_client: Path | None = None) -> None:
    packages = Packages(built, work)
    files = packages.make(available_formats())
    files.update(client_archive(packages.stripped["swarmctl"], built.version, "linux", built.machine))
    if static_client:
        files.update(client_archive(static_client.read_bytes(), built.version, "linux-static", built.machine))
    release.add(built.version, files, built.machine)


def add_own_client(release: Release) -> None:
    client = programs.compile_client()
    version = programs.version_of(client)
    release.add(version, client_archive(client.read_bytes(), version, "linux" if IS_LINUX else "macos", OWN_MACHINE))


def dist(work: Path) -> None:
    url = checked_url(os.environ.get("URL", ""))
    release = Release(Path(os.environ.get("SWARM_PACKAGE_DIR") or TARGET / "dist"))
    if parts := os.environ.get("PARTS", "").split():
        release.merge([Path(part) for part in parts])
    if os.environ.get("MACHINE") != "none":
        built = programs.for_servers()
        add_linux(release, built, work, programs.link_static_client(built, work))
    if not IS_LINUX:
        add_own_client(release)
    release.finish(url)
    print(*(file.name for file in release.files()), sep="\n")
    print(f"Copy all files of {release.directory} to {url}. Users then run:\n  curl -fsSL {url}/install.sh | sh")


def install(work: Path) -> None:
    release = Release(work / "release")
    built = programs.for_servers()
    add_linux(release, built, work)
    if not programs.runs_here(built.machine):
        add_own_client(release)
    directory = os.environ.get("BINDIR") or Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo") / "bin"
    script = release.finish("")
    sys.exit(subprocess.run(["sh", script, "--from", release.directory], env={**os.environ, "BINDIR": str(directory)}).returncode)


def main(arguments: list[str], work: Path) -> None:
    # rpmbuild takes the modes of directories from the disk.
    os.umask(0o022)
    if arguments[:1] == ["package"]:
        package(arguments[1:], work)
    elif arguments == ["dist"]:
        dist(work)
    elif arguments == ["install"]:
        install(work)
    elif arguments[:1] == ["macos"]:
        programs.compile_for_macos(arguments[1:])
    else:
        sys.exit(__doc__)


if __name__ == "__main__":
    try:
        with tempfile.TemporaryDirectory(prefix="swarm-package.") as temporary:
            main(sys.argv[1:], Path(temporary))
    except (Failure, OSError) as failure:
        sys.exit(f"error: {failure}")
