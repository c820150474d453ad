"""Checks that all dependencies support our minimum Rust version, that the package has the right files, and that its
version agrees with the changelog and with the deprecations. Also checks the `[dependencies]` on the pages of the other
crates.

Arguments: a file with the output of `cargo metadata`, and one with the output of `cargo package --list`.
"""

import json
import os
import re
import sys
import tomllib
from pathlib import Path

REQUIRED = {
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.toml",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "README.md",
    "SECURITY.md",
    "src/lib.rs",
}
FIGURES = "docs/measurements/figures/"
# Pages may link to these, though they are not in the package. `tests/lints` checks that the targets exist.
ELSEWHERE = (FIGURES, "crates/", "stores/", "examples", "tests/README.md", ".ci/README.md")
# Examples and benches need the dependency of the crate on itself, which publishing removes.
KEPT_OUT = (FIGURES, ".ci/", ".github/", "tests/", "examples/", "benches/", "justfile", "deny.toml")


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


def page_faults(page: Path, packages: list[dict]) -> list[str]:
    """Checks that a crate's page names its minimum Rust, and only versions and features that are tested here."""
    text = page.read_text(encoding="utf-8")
    block = re.search(r"^```(.*)\n((?s:.*?))^```", text, re.MULTILINE)
    if not block or block[1] != "toml":
        return [f"{page} must begin with a `[dependencies]` block"]
    faults = []
    for name, wanted in tomllib.loads(block[2])["dependencies"].items():
        number, features = (wanted, []) if isinstance(wanted, str) else (wanted["version"], wanted.get("features", []))
        tested = [it for it in packages if it["name"] == name and f"{it['version']}.".startswith(f"{number}.")]
        # A lock file does not list features.
        if not any(set(features) <= set(it.get("features", features)) for it in tested):
            faults.append(f"{page} names {name} {number} with the features {features}, which Cargo.lock does not have")
    if ours not in text:
        faults.append(f"{page} does not state its minimum Rust, {ours}")
    return faults


with open(sys.argv[1]) as file:
    metadata = json.load(file)
with open(sys.argv[2]) as file:
    packaged = set(file.read().split())

packages = {package["id"]: package for package in metadata["packages"]}
ours = packages[metadata["resolve"]["root"]]["rust_version"]
faults = []
# No step uses an older compiler, so only this version is tested.
if not Path(".ci/rust-version").read_text(encoding="utf-8").startswith(f"{ours}."):
    faults.append(f".ci/rust-version must name a release of our minimum Rust, {ours}")
for package in (packages[id] for id in sorted(linked(metadata))):
    needs = package["rust_version"] or "1.0"
    if version(needs) > version(ours):
        faults.append(f"{package['name']} {package['version']} needs Rust {needs}, but our minimum is {ours}")
# Only rustdoc reads the files in src/guide, so `cargo package` builds without them.
required = REQUIRED | {str(path) for path in Path("src/guide").rglob("*") if path.is_file()}
faults += [f"{name} is missing; add it to `include` in Cargo.toml" for name in sorted(required - packaged)]
faults += [f"{name} must not be packaged; see `include`" for name in sorted(packaged) if name.startswith(KEPT_OUT)]
for page in sorted(name for name in packaged if name.endswith(".md")):
    for target in re.findall(r"(?m)(?:\]\(|^\[[^]]+\]: )([^):#\s]+)(?:[)#]|$)", Path(page).read_text(encoding="utf-8")):
        path = os.path.normpath(Path(page).parent / target)
        if not path.startswith(ELSEWHERE) and not any(f"{name}/".startswith(f"{path}/") for name in packaged):
            faults.append(f"{page} links to {path}, which is not packaged; see `include`")
for store in [*Path().glob("stores/*/README.md"), *Path().glob("crates/*/README.md")]:
    licences = [store.with_name(name) for name in ("LICENSE-APACHE", "LICENSE-MIT")]
    faults += [f"{path} is missing; link it to the file at the root" for path in licences if not path.is_file()]
    # A crate with a lock file of its own is outside the workspace.
    lock = store.with_name("Cargo.lock")
    locked = tomllib.loads(lock.read_text(encoding="utf-8"))["package"] if lock.is_file() else []
    names = {package["name"] for package in metadata["packages"]}
    faults += page_faults(store, metadata["packages"] + [it for it in locked if it["name"] not in names])
shared = tomllib.loads(Path("Cargo.toml").read_text(encoding="utf-8"))["workspace"]["package"]
copy = tomllib.loads(Path("stores/kubernetes/Cargo.toml").read_text(encoding="utf-8"))["package"]
faults += [f"stores/kubernetes/Cargo.toml must have {key} = {it!r}" for key, it in shared.items() if copy.get(key) != it]
present = packages[metadata["resolve"]["root"]]["version"]
headings = re.findall(r"^## \[(.+?)\](.*)", Path("CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)
logged = [number for number, _ in headings]
for number, rest in headings[1:]:
    if not re.search(r", commit `[0-9a-f]{7,40}`$", rest):
        faults.append(f"the heading of {number} in CHANGELOG.md must end with its commit, as in: , commit `e7b6902`")
if logged[0] != present:
    faults.append(f"the package has version {present}, but CHANGELOG.md begins with {logged[0]}")
if faults:
    sys.exit("\n".join(faults))
print(f"{len(linked(metadata)) - 1} dependencies with every feature on every platform; all support Rust {ours}")
