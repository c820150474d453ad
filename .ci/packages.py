"""Packages the published crates, and builds them from their packages.

    packages.py <folder>   works in this folder, outside of the workspace

1. The README's programs run against the unpacked packages, and against a git URL of this repository.
2. All packages compile with all their features, with the lowest version of each direct dependency that resolves.
"""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tarfile
import time
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
# A published crate has a page.
CRATES = [ROOT, *sorted(page.parent for group in ("crates", "stores") for page in ROOT.glob(f"{group}/*/README.md"))]
BLOCK = re.compile(r"^```(\S*)\n(.*?)^```", re.MULTILINE | re.DOTALL)
HEAD = '[workspace]\n\n[package]\nname = "user"\nedition = "2024"\n\n[profile.dev]\ndebug = false\n\n'


def cargo(folder: Path, *arguments: str, **variables: str) -> str:
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TARGET), **variables}
    command = ["cargo", "--quiet", *arguments]
    return subprocess.run(command, cwd=folder, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout


def manifest_of(folder: Path) -> dict[str, Any]:
    return tomllib.loads((folder / "Cargo.toml").read_text(encoding="utf-8"))


def unpack(folder: Path) -> dict[str, Path]:
    """Returns the folder of each unpacked crate, by its name."""
    version = manifest_of(ROOT)["workspace"]["package"]["version"]
    unpacked = {}
    for crate in CRATES:
        name = manifest_of(crate)["package"]["name"]
        # A lock file would need the other crates on crates.io.
        cargo(crate, "package", "--allow-dirty", "--no-verify", "--exclude-lockfile")
        with tarfile.open(TARGET / "package" / f"{name}-{version}.crate") as package:
            package.extractall(folder, filter="data")
        unpacked[name] = folder / f"{name}-{version}"
    return unpacked


def write_package(folder: Path, dependencies: str, unpacked: dict[str, Path]) -> None:
    patches = "".join(f'{name} = {{ path = "{path}" }}\n' for name, path in unpacked.items())
    (folder / "src/bin").mkdir(parents=True, exist_ok=True)
    (folder / "src/lib.rs").touch()
    (folder / "Cargo.toml").write_text(f"{HEAD}{dependencies}\n[patch.crates-io]\n{patches}", encoding="utf-8")


def run_readme(folder: Path, source: str, unpacked: dict[str, Path]) -> None:
    """Runs the three programs, with `source` in place of the README's path."""
    blocks = BLOCK.findall((ROOT / "README.md").read_text(encoding="utf-8"))
    lines = next(code for language, code in blocks if language == "toml")
    write_package(folder, lines.replace('path = "../mainstay"', source), unpacked)
    shutil.copy(ROOT / "Cargo.lock", folder)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    programs = [code.replace(":3000", f":{port}") for language, code in blocks if language == "rust,no_run"]
    for name, code in zip(["client", "function", "server"], programs, strict=True):
        (folder / f"src/bin/{name}.rs").write_text(code, encoding="utf-8")
    cargo(folder, "build")
    with subprocess.Popen([TARGET / "debug/server"]) as server:
        try:
            wait_for(port)
            assert cargo(folder, "run", "--bin", "client") == "no orders\n"
            assert cargo(folder, "run", "--bin", "function").startswith("connected to")
        finally:
            server.kill()
    print(f"the README's programs run with {source}", flush=True)


def wait_for(port: int) -> None:
    for _ in range(100):
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.1)
    sys.exit("the README's server does not listen")


def check_lowest(folder: Path, unpacked: dict[str, Path]) -> None:
    """Indirect dependencies stay at their newest versions: many crates do not build with their own lowest ones."""
    lines = '[dependencies]\nk8s-openapi = { version = "0.29", features = ["earliest"] }\n'
    for name, path in unpacked.items():
        lines += f'{name} = {{ version = "0.1", features = {json.dumps([*manifest_of(path).get("features", [])])} }}\n'
    write_package(folder, lines, unpacked)
    cargo(folder, "generate-lockfile", "-Zminimal-versions", RUSTC_BOOTSTRAP="1")
    metadata = json.loads(cargo(folder, "metadata", "--format-version", "1"))
    packages = {package["id"]: package for package in metadata["packages"]}
    ours = [node for node in metadata["resolve"]["nodes"] if packages[node["id"]]["name"] in unpacked]
    direct = [packages[key] for key in sorted({key for node in ours for key in node["dependencies"]})]
    for number, package in enumerate(package for package in direct if package["name"] not in unpacked):
        name, version = package["name"], package["version"]
        if name == "k8s-openapi":
            lines = lines.replace('version = "0.29"', f'version = "={version}"', 1)
        else:
            lines += f'lowest-{number} = {{ package = "{name}", version = "={version}", default-features = false }}\n'
        print(name, version)
    write_package(folder, lines, unpacked)
    (folder / "Cargo.lock").unlink()
    cargo(folder, "check")
    print(f"{len(unpacked)} packages compile with these versions")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    folder = Path(sys.argv[1])
    unpacked = unpack(folder / "unpacked")
    check_lowest(folder / "lowest", unpacked)
    run_readme(folder / "from-packages", 'version = "0.1"', {"mainstay": unpacked["mainstay"]})
    run_readme(folder / "from-git", f'git = "{ROOT.as_uri()}"', {})


if __name__ == "__main__":
    main()
