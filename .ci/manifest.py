"""Checks that all dependencies support our minimum Rust version, that the package has the right files, and that its
version agrees with the changelog and with the deprecations.

Arguments: a file with the output of `cargo metadata`, and one with the output of `cargo package --list`.
"""

import json
import re
import sys
from pathlib import Path

REQUIRED = {
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.toml",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "README.md",
    "src/lib.rs",
}
KEPT_OUT = (".ci/", ".github/", "tests/", "justfile", "deny.toml")


def version(text):
    parts = [int(part) for part in text.split(".")]
    return tuple(parts + [0] * (3 - len(parts)))


def linked(metadata):
    """Returns the packages that a user of this crate compiles."""
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    seen, queue = set(), [metadata["resolve"]["root"]]
    while queue:
        node = queue.pop()
        if node not in seen:
            seen.add(node)
            for dependency in nodes[node]["deps"]:
                if any(kind["kind"] != "dev" for kind in dependency["dep_kinds"]):
                    queue.append(dependency["pkg"])
    return seen


with open(sys.argv[1]) as file:
    metadata = json.load(file)
with open(sys.argv[2]) as file:
    packaged = set(file.read().split())

packages = {package["id"]: package for package in metadata["packages"]}
ours = packages[metadata["resolve"]["root"]]["rust_version"]
faults = []
for package in (packages[id] for id in sorted(linked(metadata))):
    needs = package["rust_version"] or "1.0"
    if version(needs) > version(ours):
        faults.append(f"{package['name']} {package['version']} needs Rust {needs}, but our minimum is {ours}")
faults += [f"{name} is missing; add it to `include` in Cargo.toml" for name in sorted(REQUIRED - packaged)]
faults += [f"{name} must not be packaged; see `include`" for name in sorted(packaged) if name.startswith(KEPT_OUT)]
present = packages[metadata["resolve"]["root"]]["version"]
logged = re.findall(r"^## \[(.+?)\]", Path("CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)
if logged[0] != present:
    faults.append(f"the package has version {present}, but CHANGELOG.md begins with {logged[0]}")
for path in [*Path().glob("src/**/*.rs"), *Path().glob("stores/*/src/**/*.rs")]:
    for since in re.findall(r'deprecated\(\s*since = "(.*?)"', path.read_text(encoding="utf-8")):
        if since not in logged:
            faults.append(f"{path} deprecates an item since {since}, but CHANGELOG.md has {', '.join(logged)}")
if faults:
    sys.exit("\n".join(faults))
print(f"{len(linked(metadata)) - 1} dependencies with every feature on every platform; all support Rust {ours}")
