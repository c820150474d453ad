#!/usr/bin/env python3
"""Checks that the public API of the released commits still exists: items, bounds, trait impls and auto traits.

    api.py                    compiles the uses of each release against the present crates
    api.py write <version>    records the uses of a new release

released/<version>.api.gz is a Rust program that `api_uses.py` wrote from rustdoc's JSON. It has only lines that compile
against that release, and no earlier release has them. A line that no longer compiles is a break. released/api.txt
lists the breaks that were released and cannot be undone.
"""

import gzip
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from api_uses import Crate, uses
from released import COMMITS, ROOT, TARGET, VERSIONS, git, read_changed

# The metadata of each library, by its name and the compatible part of its version.
Libraries = dict[tuple[str, str], str]


def cargo(folder: Path, *arguments: str, **environment: str) -> list[str]:
    command = [os.environ.get("CARGO", "cargo"), *arguments, "--locked", "--workspace", "--all-features", "--lib"]
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TARGET), **environment}
    return subprocess.run(command, cwd=folder, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()


def libraries(folder: Path, *arguments: str) -> Libraries:
    found = {}
    for line in map(json.loads, cargo(folder, "check", "--message-format=json-render-diagnostics", *arguments)):
        # Libraries with more files are those of build scripts and macros.
        if line["reason"] == "compiler-artifact" and line["filenames"][0].endswith(".rmeta"):
            version = re.search(r"[#@](0\.\d+|\d+)\.[^#@]*$", line["package_id"])
            assert version, line["package_id"]
            found[line["target"]["name"], version[1]] = line["filenames"][0]
    return found


def errors(lines: list[str], externs: Libraries) -> dict[str, str]:
    """Compiles the lines. Returns the first error of each line that has one."""
    flags = [f"--extern={name}={file}" for (name, _), file in externs.items()]
    flags += {f"-Ldependency={Path(file).parent}" for file in externs.values()}
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "uses.rs").write_text("\n".join(lines), encoding="utf-8")
        command = ["rustc", "uses.rs", "--edition=2024", "--crate-type=lib", "--emit=metadata", "--cap-lints=allow"]
        ran = subprocess.run([*command, "--error-format=short", *flags], cwd=folder, capture_output=True, text=True, check=False)
    found = re.findall(r"^uses\.rs:(\d+):\d+: (error.*)", ran.stderr, re.MULTILINE)
    if ran.returncode and not found:
        sys.exit(ran.stderr)
    return {lines[int(number) - 1]: message for number, message in reversed(found)}


def all_errors(lines: list[str], externs: Libraries) -> dict[str, str]:
    """The same, also with the errors that others hide."""
    found: dict[str, str] = {}
    while more := errors([line for line in lines if line not in found], externs):
        found |= more
    return found


def read(release: str) -> tuple[list[tuple[str, str]], list[str]]:
    """Returns the libraries and the lines of a release."""
    first, *lines = gzip.decompress((ROOT / f".ci/released/{release}.api.gz").read_bytes()).decode().splitlines()
    return re.findall(r"(\w+)@(\S+)", first), lines


def public_paths(files: list[Path], externs: Libraries) -> dict[tuple[str, ...], str]:
    """Finds public paths for the items of other crates. The JSON has only the paths of their definitions."""
    wanted: set[tuple[str, ...]] = set()

    def want(path: tuple[str, ...]) -> str:
        wanted.add(path)
        return "_"

    for file in files:
        uses(Crate(file, want))
    tries = {}
    for first, *modules, last in wanted:
        subsets = [each for size in range(len(modules) + 1) for each in itertools.combinations(modules, size)]
        crate = "std" if first in ("core", "alloc") else first
        tries[first, *modules, last] = ["::".join([crate, *subset, last]) for subset in reversed(subsets)]
    wrong = all_errors([f"use {path} as _;" for paths in tries.values() for path in paths], externs)
    return {item: path for item, paths in tries.items() for path in reversed(paths) if f"use {path} as _;" not in wrong}


def record(release: str, files: list[Path], built: Libraries) -> None:
    crates = [json.loads(file.read_text(encoding="utf-8"))["external_crates"].values() for file in files]
    linked = {Path(each["path"]).name for each in itertools.chain(*crates)}
    own = {file.stem for file in files}
    choices = {key: file for key, file in built.items() if Path(file).name in linked or key[0] in own}
    # Of two versions of a crate, the newer one is taken. Lines that meant the other one do not compile.
    externs = dict({key[0]: (key, file) for key, file in sorted(choices.items())}.values())
    paths = public_paths(files, externs)
    lines = set().union(*(uses(Crate(file, paths.get)) for file in files))
    lines.difference_update(*(read(earlier)[1] for earlier in VERSIONS[: VERSIONS.index(release)]))
    wrong = all_errors(sorted(lines), externs)
    text = "\n".join(sorted(lines - wrong.keys()))
    named = set(re.findall(r"(?<![:\w])(\w+)::", text))
    first = " ".join(f"{name}@{version}" for name, version in externs if name in named)
    (ROOT / f".ci/released/{release}.api.gz").write_bytes(gzip.compress(f"// {first}\n{text}\n".encode(), mtime=0))
    print(*(f"left out: {line}\n    {message}" for line, message in wrong.items()), sep="\n")
    print(f"{len(lines) - len(wrong)} new uses of {release}; {len(wrong)} others do not compile against it")


def write(release: str) -> None:
    copy = TARGET / "released" / f"api-{release}"
    shutil.rmtree(copy, ignore_errors=True)
    copy.mkdir(parents=True)
    subprocess.run(["tar", "xm"], cwd=copy, input=git("archive", COMMITS[release]), check=True)
    # Cargo tells the builds of the copy and of the original apart only if they differ in a setting.
    apart = "--config=profile.dev.package.mainstay.codegen-units=2"
    # The JSON is not stable yet.
    os.environ["RUSTC_BOOTSTRAP"] = "1"
    flags = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow"
    cargo(copy, "doc", "--no-deps", apart, RUSTDOCFLAGS=flags)
    built = libraries(copy, apart)
    names = [name for name, _ in built if re.fullmatch(r"mainstay(_(?!store_).*)?", name)]
    record(release, [TARGET / "doc" / f"{name}.json" for name in sorted(names)], built)


def check() -> None:
    # With an example, the dependencies have the same features as for clippy, and are not checked again.
    built = libraries(ROOT, "--example=quota")
    lines: list[str] = []
    wrong: dict[str, str] = {}
    # Each commit is compiled alone, because the same name can mean another version of a driver.
    for needed, own in map(read, VERSIONS):
        if gone := sorted(set(needed) - built.keys()):
            sys.exit(f"released programs use these crates, which are no longer built: {gone}")
        lines += own
        wrong |= all_errors(own, {key: built[key] for key in needed})
    listed = read_changed(ROOT / ".ci/released/api.txt")
    if stale := [pattern for pattern in listed if not any(re.search(pattern, line) for line in wrong)]:
        sys.exit(f"no break matches these lines of .ci/released/api.txt; remove them: {stale}")
    breaks = [f"{line}\n    {error}" for line, error in wrong.items() if not re.search("|".join(listed), line)]
    if breaks:
        sys.exit("\n".join([*breaks, f"{len(breaks)} uses of a released API no longer compile: restore what they need"]))
    print(f"{len(lines) - len(wrong)} uses of the released API compile; {len(wrong)} meet a listed break")


if __name__ == "__main__":
    match sys.argv[1:]:
        case []:
            check()
        case ["write", release] if release in VERSIONS:
            write(release)
        case _:
            sys.exit(__doc__)
