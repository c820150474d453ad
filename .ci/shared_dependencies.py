"""Fails if `cargo add` chooses a version of a shared dependency that a published crate does not support.

A dependency is shared if its types or its global state pass between a user's code and ours. With two versions of
such a crate, the user's program does not compile, or silently loses metrics, spans or the causes of errors.
`cargo update` cannot find this, because it stays within the ranges of our manifests.

It also fails if `e2e/middleware` does not use the newest version of a crate whose code the guide shows.
"""

import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SHARED = [
    # Global state.
    *("metrics", "opentelemetry", "tokio", "tracing", "tracing-opentelemetry"),
    # Traits and messages.
    *("bytes", "http", "http-body", "http-body-util", "serde", "tower"),
    # Clients and servers.
    *("axum", "h2", "hyper", "hyper-util", "reqwest", "reqwest-middleware", "tonic", "tonic-health"),
    # The drivers of the stores.
    *("deadpool-postgres", "etcd-client", "k8s-openapi", "kube", "redis", "sqlx", "tokio-postgres"),
]
# These follow a driver, and not the user: `mainstay-etcd` only reads the errors of `etcd-client` with tonic.
PRIVATE = {("mainstay-etcd", "tonic")}
MIDDLEWARE = ["axum-login", "axum-sqlx-tx", "tower-sessions"]


def series(version: str) -> str:
    """Returns the part that compatible versions have in common: `1` for 1.2.3, and `0.2` for 0.2.3."""
    found = re.match(r"(0\.)*\d+", version)
    if not found:
        sys.exit(f"{version} is not a plain version; extend `series` in .ci/shared_dependencies.py")
    return found[0]


def supported() -> dict[tuple[str, str], set[str]]:
    """Returns the supported series, by published crate and shared dependency."""
    found: dict[tuple[str, str], set[str]] = {}
    for path in [ROOT / "Cargo.toml", *ROOT.glob("crates/*/Cargo.toml"), *ROOT.glob("stores/*/Cargo.toml")]:
        manifest = tomllib.loads(path.read_text(encoding="utf-8"))
        if not manifest["package"].get("publish", True):
            continue
        crate = manifest["package"]["name"]
        for key, line in manifest["dependencies"].items():
            table = {"version": line} if isinstance(line, str) else line
            if (name := table.get("package", key)) in SHARED and (crate, name) not in PRIVATE:
                found.setdefault((crate, name), set()).add(series(table["version"]))
        # A companion crate reaches newer recorders through mainstay's adapter, if its default features turn that on.
        for feature in manifest.get("features", {}).get("default", []):
            if feature.startswith("metrics-") and f"mainstay/{feature}" in manifest["features"][feature]:
                found[crate, "metrics"].add(feature.removeprefix("metrics-").replace("_", "."))
    return found


def newest() -> dict[str, str]:
    """Returns the versions that `cargo add` chooses in a new package. It skips pre-releases and yanked versions."""
    with tempfile.TemporaryDirectory() as folder:
        for arguments in (
            ["init", "--lib", "--vcs=none", "--name=user"],
            ["add", "--ignore-rust-version", "--no-default-features", *SHARED, *MIDDLEWARE],
        ):
            subprocess.run(["cargo", "--quiet", *arguments], cwd=folder, check=True)
        added = tomllib.loads(Path(folder, "Cargo.toml").read_text(encoding="utf-8"))["dependencies"]
    return {name: added[name]["version"] for name in added}


def outdated_middleware(versions: dict[str, str]) -> list[str]:
    """Returns a message for each middleware that is tested with an older series."""
    tested = tomllib.loads((ROOT / "e2e/middleware/Cargo.toml").read_text(encoding="utf-8"))["dev-dependencies"]
    return [
        f"`cargo add` chooses {name} {versions[name]}, but e2e/middleware uses {tested[name]}; "
        "update it, and the pages that name that version"
        for name in MIDDLEWARE
        if series(versions[name]) != series(tested[name])
    ]


def main() -> None:
    ours = supported()
    if unused := set(SHARED) - {name for _, name in ours}:
        sys.exit(f"no published crate depends on {', '.join(sorted(unused))}; remove it from SHARED")
    versions = newest()
    faults = [
        f"`cargo add` chooses {name} {versions[name]}, but {crate} supports only {' and '.join(sorted(known))}"
        for (crate, name), known in sorted(ours.items())
        if series(versions[name]) not in known
    ]
    if faults:
        faults.append("support the new version; see docs/decisions/dependencies.md")
    faults += outdated_middleware(versions)
    if faults:
        sys.exit("\n".join(faults))
    print(f"the newest versions of all {len(SHARED)} shared dependencies are supported, and the middleware is current")


if __name__ == "__main__":
    main()
