"""Prints the builds that check each minimum Rust version. A line has the version and the flags of `cargo check`.

    msrv.py main      the main crate's library, with all features
    msrv.py others    the other published libraries, the main crate's tests and examples, and the packages in
                      `examples` and `e2e`

The minimums come from the manifests. The script fails if docs/stability.md states another one.
"""

import re
import sys
import tomllib
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
PAGE = "docs/stability.md"
LIBRARY = "--lib"
PROGRAMS = "--bins --tests --examples"
# This crate is a workspace of its own, and its users choose the version of Kubernetes.
SEPARATE = {"mainstay-kubernetes": "--manifest-path=stores/kubernetes/Cargo.toml --features=k8s-openapi/earliest"}


class Package(NamedTuple):
    name: str
    folder: Path
    minimum: str
    features: list[str]
    is_published: bool


def read_packages(*patterns: str) -> list[Package]:
    """Returns the packages in these folders that state a minimum."""
    packages = []
    for path in sorted(path for pattern in patterns for path in ROOT.glob(f"{pattern}/Cargo.toml")):
        manifest = tomllib.loads(path.read_text(encoding="utf-8"))
        package = manifest["package"]
        is_published = package.get("publish", True) is not False
        if minimum := package.get("rust-version"):
            packages.append(Package(package["name"], path.parent, minimum, [*manifest.get("features", [])], is_published))
        elif is_published:
            sys.exit(f"{path.relative_to(ROOT)} lacks a `rust-version`")
    return packages


def check_page(section: str, packages: list[Package], usual: str) -> None:
    """Fails if the first version after a package's name is not its minimum."""
    for package in packages:
        name = package.name if package.is_published else package.folder.name
        stated = set(re.findall(rf"`{name}`\D*(\d+\.\d+)", section))
        may_be_left_out = not package.is_published and package.minimum == usual
        if stated != {package.minimum} and (stated or not may_be_left_out):
            sys.exit(f"{PAGE} must state that `{name}` needs Rust {package.minimum}, as its manifest does")


def selection(package: Package, features: list[str]) -> list[str]:
    return [f"--package={package.name}", *(f"--features={package.name}/{feature}" for feature in features)]


def other_builds(section: str, libraries: list[Package], programs: list[Package]) -> list[str]:
    """Returns one build for each version and kind of target, so that its packages share their dependencies."""
    builds: dict[tuple[str, str], list[str]] = defaultdict(list)
    for package in programs:
        builds[package.minimum, PROGRAMS] += selection(package, [])
    for package in libraries:
        # A manifest cannot give a feature its own minimum, so only the page states it.
        row = "".join(re.findall(rf"^\|.*`{package.name}`.*", section, re.MULTILINE))
        newer = {feature: version for version, feature in re.findall(r"(\d+\.\d+) with the feature `(.+?)`", row)}
        usual = [feature for feature in package.features if feature not in newer]
        kind = f"{LIBRARY} {SEPARATE[package.name]}" if package.name in SEPARATE else LIBRARY
        builds[package.minimum, kind] += selection(package, usual)
        for feature, version in newer.items():
            builds[version, kind] += selection(package, [*usual, feature])
    return [" ".join([*key, *flags]) for key, flags in sorted(builds.items())]


def main() -> None:
    [crate] = read_packages(".")
    libraries = [package for package in read_packages("crates/*", "stores/*") if package.is_published]
    programs = [crate, *read_packages("examples/*", "e2e/*")]
    section = (ROOT / PAGE).read_text(encoding="utf-8").partition("\n## Minimum Rust\n")[2].partition("\n## ")[0]
    check_page(section, libraries + programs, crate.minimum)
    match sys.argv[1:]:
        case ["main"]:
            print(crate.minimum, LIBRARY, "--all-features")
        case ["others"]:
            print(*other_builds(section, libraries, programs), sep="\n")
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
