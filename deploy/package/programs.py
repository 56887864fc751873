"""Compiles the programs for a release, for either CPU, and reads what a package must say about them.

The programs for Linux are linked against an old glibc, so that they run on servers that are older than this machine. Static programs would
run there too, but could not look up users in LDAP, or a laptop's `.local` names. So only systems without glibc get a static client.
"""
from __future__ import annotations

import os
import re
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

import tools
from tools import CARGO, IS_LINUX, OWN_MACHINE, RUSTC, TARGET, Failure, note, output

NAMES = ["swarmd", "swarmctl", "swarm-cni"]
GLIBC = "2.31"
# As in `uname -m`, with the numbers in a program's header.
MACHINES = {"x86_64": 62, "aarch64": 183}


@dataclass(frozen=True)
class Programs:
    """The programs for one kind of Linux server."""

    directory: Path
    machine: str
    # A swarmctl of the same commit that runs on this machine. It prints the manual pages and completions.
    client: Path
    # As in `0.13.0 (eabe84ed)`.
    version: str


def runs_here(machine: str) -> bool:
    return IS_LINUX and machine == OWN_MACHINE


def linux_triple(machine: str) -> str:
    return f"{machine}-unknown-linux-gnu"


def for_servers() -> Programs:
    """Follows MACHINE and SWARM_BIN_DIR."""
    machine = os.environ.get("MACHINE")
    if machine and machine not in MACHINES:
        raise Failure(f"MACHINE must be x86_64 or aarch64, not {machine}")
    given = os.environ.get("SWARM_BIN_DIR")
    directory = Path(given).absolute() if given else compile_for(machine or (OWN_MACHINE if IS_LINUX else "x86_64"))
    machine = machine or machine_of(directory / "swarmd")
    for name in NAMES:
        if (found := machine_of(directory / name)) != machine:
            raise Failure(f"{directory / name} is for {found}, and not for {machine}")
    client = directory / "swarmctl" if runs_here(machine) else client_like(directory / "swarmctl")
    return Programs(directory, machine, client, version_of(client))


def machine_of(program: Path) -> str:
    with program.open("rb") as file:
        header = file.read(20)
    for machine, number in MACHINES.items():
        if header.startswith(b"\x7fELF") and int.from_bytes(header[18:], "little") == number:
            return machine
    raise Failure(f"{program} is not a Linux program for x86_64 or aarch64")


def version_of(program: Path) -> str:
    return output(program, "--version").strip().partition(" ")[2]


def needed_glibc(contents: list[bytes]) -> str:
    versions = {version.decode() for program in contents for version in re.findall(rb"\0GLIBC_(2\.[0-9.]+)(?=\0)", program)}
    return max(versions, key=lambda version: [int(part) for part in version.split(".")], default=GLIBC)


def client_like(foreign: Path) -> Path:
    """Compiles a client only if no earlier build has left one with the version and commit of the foreign one."""
    contents = foreign.read_bytes()
    for directory in TARGET / linux_triple(OWN_MACHINE) / "release", TARGET / "release", TARGET / "debug":
        if (directory / "swarmctl").exists() and version_of(directory / "swarmctl").encode() in contents:
            return directory / "swarmctl"
    client = compile_client()
    if version_of(client).encode() not in contents:
        raise Failure(f"{foreign} is not version {version_of(client)}; check out the commit that it was built from")
    return client


def commit_variable() -> dict[str, str]:
    """A build of changed files must not pass for their commit."""
    commit = tools.git("rev-parse", "HEAD")
    if commit is None or os.environ.get("SWARM_COMMIT"):
        return {}
    return {"SWARM_COMMIT": commit[:8] + ("-dirty" if tools.git("status", "--porcelain", "--untracked-files=no") else "")}


def compile_client() -> Path:
    """For this machine."""
    output(CARGO, "build", "--release", "--locked", "--package=swarmctl", env=commit_variable())
    return TARGET / "release/swarmctl"


def compile_with_zig(zigbuild: Path, target: str, options: list[str]) -> None:
    env = {"PYTHONPATH": str(zigbuild), "CARGO_ZIGBUILD_PYTHON_PATH": sys.executable, **commit_variable()}
    output(zigbuild / "bin/cargo-zigbuild", "zigbuild", f"--target={target}", *options, env=env)


def compile_for_macos(options: list[str]) -> None:
    """zig has the headers and symbols of Apple's C library, so this needs no SDK, although rustc warns that it finds none."""
    triple = "aarch64-apple-darwin"
    tools.require_target(triple)
    zigbuild = tools.install_zigbuild()
    if not zigbuild:
        raise Failure("compiling for macOS needs cargo-zigbuild, which pip cannot install")
    compile_with_zig(zigbuild, triple, ["--locked", *options])


def compile_for(machine: str) -> Path:
    options = ["--release", "--locked", *(f"--package={name}" for name in NAMES)]
    triple = linux_triple(machine)
    tools.require_target(triple)
    if zigbuild := tools.install_zigbuild():
        compile_with_zig(zigbuild, f"{triple}.{GLIBC}", options)
        return TARGET / triple / "release"
    if not runs_here(machine):
        raise Failure(f"compiling for {machine} Linux needs cargo-zigbuild, which pip cannot install; that takes pip, and Linux or macOS 13")
    note("pip cannot install cargo-zigbuild, so servers may need the glibc of this machine")
    output(CARGO, "build", *options, env=commit_variable())
    return TARGET / "release"


def link_static_client(programs: Programs, work: Path) -> Path | None:
    """Links Cargo's libraries once more. Cargo itself would compile all of them again for other flags."""
    library = programs.directory / "libswarmctl.rlib"
    linker = shutil.which(f"{programs.machine}-linux-gnu-gcc")
    # A build of the tests alone replaces the program, but leaves an old library here.
    is_current = library.exists() and programs.version.encode() in library.read_bytes()
    if not linker or not is_current:
        missing = f"Debian's {programs.machine}-linux-gnu-gcc" if is_current else f"the {library} of this build"
        note(f"there is no client for Alpine on {programs.machine}, because it needs {missing}")
        return None
    client = work / "swarmctl-static"
    # After a build with `--target`, the macros are two directories higher.
    profiles = programs.directory, programs.directory.parent.parent / programs.directory.name
    searched = [directory for profile in profiles for directory in sorted(profile.glob("build/*/*/out"))]
    output(
        RUSTC, "cli/src/main.rs", "--edition=2024", f"--target={linux_triple(programs.machine)}", "-o", client,
        f"--extern=swarmctl={library}", *(f"-Ldependency={directory}" for directory in searched),
        "-Cpanic=abort", "-Ctarget-feature=+crt-static", "-Cstrip=symbols", f"-Clinker={linker}",
    )
    return client


def split(program: Path, symbols: Path) -> bytes:
    """Writes the program's symbols to a file, and returns the rest."""
    stripped = symbols.with_suffix(".stripped")
    tools.objcopy("--only-keep-debug", program, symbols)
    tools.objcopy("--strip-all", f"--add-gnu-debuglink={symbols}", program, stripped)
    return stripped.read_bytes()
