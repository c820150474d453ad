#!/usr/bin/env python3
"""Tries the examples and public tests of the releases with the present crates.

    released.py versions          prints the released versions as JSON, from the table in docs/stability.md
    released.py samples           checks that their features and their samples of stored data are kept
    released.py check [version]   does the same, and compiles the examples and tests
    released.py run [version]     runs the examples, and the tests of the two newest releases; compiles older tests

In place of a version, `newest` names the last release. Without a version, all releases are checked.

Programs that were written for a released commit must keep working. This script copies the present workspace, and
replaces its examples and integration tests with those of the commit. The copy has the present manifests, so the
dependencies are not built again. Three files are changed in one line each: see MENDS.

Integration tests use only the public API, so all of them must pass, except those that read the repository itself
(NOT_API). If the old result of a test was wrong, or a default has changed, the test is listed in
released/<version>.txt with the reason. A listed test must exist and must fail, so that the list stays correct.
"""

import http.client
import json
import os
import re
import shutil
import subprocess
import sys
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()


def read_commits() -> dict[str, str]:
    """Returns the commit of each released version, oldest first. Only the present version may lack a commit."""
    page = (ROOT / "docs/stability.md").read_text(encoding="utf-8")
    present = tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["workspace"]["package"]["version"]
    rows = re.findall(r"^\| (\d+\.\d+\.\d+) \| (?:`([0-9a-f]{7,40})`)?", page, re.MULTILINE)
    commits = {version: commit for version, commit in rows if commit}
    logged = re.findall(r"^## \[(.+?)\]", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)
    if [version for version, _ in rows] != logged[::-1]:
        sys.exit("the table in docs/stability.md must have the versions of CHANGELOG.md, oldest first")
    if missing := [version for version, commit in rows if not commit and version != present]:
        sys.exit(f"the table in docs/stability.md lacks the commit of {', '.join(missing)}")
    known = {"api.txt", *(version + ending for version in commits for ending in (".txt", ".api.gz"))}
    if unknown := sorted({path.name for path in (ROOT / ".ci/released").iterdir()} - known):
        sys.exit(f"these files in .ci/released belong to no release in docs/stability.md: {', '.join(unknown)}")
    return commits


COMMITS = read_commits()
VERSIONS = list(COMMITS)
# Only these releases' tests run. They extend the tests of earlier releases, and each set takes a quarter of an hour.
WITH_TESTS = VERSIONS[-2:]

# These come from the released commit, if it has them. Some tests read a page.
TAKEN = re.compile(
    r"examples/(?!\w+/Cargo\.)|tests/(?!\w+/Cargo\.)|docs/(settings\.toml|stacks\.)"
    r"|docs/(any-service|breaker|bulkhead|caching|clients|coordination|databases|first-steps|grpc|idempotency)\.md"
    r"|docs/(limits|migrating|recipes|retry|scheduled-jobs|servers|testing|tracing)\.md"
    r"|stores/\w+/README\.md|crates/saga/README\.md"
    r"|interop/src/|(stores|crates)/[^/]+/(tests|examples)/|stores/(kit|examples)/src/"
)
# `lints` (`house` until 0.1.6) reads the sources, and `compile_fail` the messages of the compiler. `cost` measures one
# of our examples. `examples` starts a build of its own.
NOT_API = re.compile(r"tests/(lints|house|compile_fail|examples)\b|stores/cost/")
PRIVATE_FILE = re.compile(r'(#\[path = "(?:\.\./)+)src/')
# The samples of stored data, and the migrations. The present tests read them, so they must stay as they were released.
SAMPLES = re.compile(
    r"(.*/)?tests/(.*/)?(samples/.*|first_release\.\w+|release-\w+\.\w+|sample-1\.sql|(\w+_)?v1\.txt)$|stores/\w+/sql/"
)

# These packages need the present test harnesses.
NEWER_PACKAGES = ["--exclude=mainstay-rigs", "--exclude=mainstay-postgres-cost"]

# Examples that are servers, and the body of a request to each.
SERVERS = {"axum_server": None, "trace_service": b"[]"}
# These serve until they are stopped. They are only compiled.
ENDLESS = ["gateway", "status"]
# The shortest duration that the example accepts.
ARGUMENTS = {"soak": ["--seconds", "5"]}
SECONDS_MAX = 900

# Released programs that can fail by chance get the line that their present version has. All of their checks stay.
# Each entry has the file, the old text and the new text.
MENDS = [
    # It allows 5 probes in flight, but with a long lease a hung probe makes room for another.
    ("examples/soak/client.rs", ".probes(PROBES_MAX);", ".probes(PROBES_MAX).probe_lease(OPEN_BASE);"),
    # A node of Redis Cluster also listens 10,000 higher, where a connection may have taken the port.
    ("stores/kit/src/server.rs", "10_000..32_000;", "10_000..20_000;"),
    # The late reply to a read starts a repair, which can restore a row that the test has just deleted.
    ("stores/postgres/tests/register/store.rs", "Config::default();", "Config::default().read(stores.len());"),
]


class Program(NamedTuple):
    name: str
    binary: str
    # The folder of its package.
    folder: Path
    is_example: bool


def git(*arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout


def files_of(version: str) -> list[str]:
    try:
        return git("ls-tree", "-r", "--name-only", COMMITS[version]).decode().splitlines()
    except subprocess.CalledProcessError:
        sys.exit(
            f"the commit of {version} is missing: this step needs a clone with the whole history "
            "(`git fetch --unshallow`, or `fetch-depth: 0` in a workflow)"
        )


def check_kept(version: str) -> None:
    """Fails if a feature or a sample of the commit is gone or was changed."""
    commit = COMMITS[version]
    for name in files_of(version):
        if SAMPLES.match(name):
            if not (ROOT / name).exists() or (ROOT / name).read_bytes() != git("show", f"{commit}:{name}"):
                sys.exit(f"{name} is a sample of {version}: restore it, and add a new file for a new format")
        elif re.fullmatch(r"((stores|crates)/[^/]+/)?Cargo\.toml", name):
            texts = git("show", f"{commit}:{name}").decode(), (ROOT / name).read_text(encoding="utf-8")
            released, present = (set(tomllib.loads(text).get("features", [])) for text in texts)
            if gone := released - present:
                sys.exit(f"{name} lacks features of {version}: {', '.join(sorted(gone))}")


def take_out(version: str) -> tuple[Path, list[str]]:
    """Makes the copy. Returns its folder, and the files that it has from the commit."""
    copy = TARGET / "released" / version
    shutil.rmtree(copy, ignore_errors=True)
    taken = [name for name in files_of(version) if TAKEN.match(name) and not NOT_API.match(name)]
    for name in git("ls-files", "--cached", "--others", "--exclude-standard").decode().splitlines():
        if (ROOT / name).exists():
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, copy / name)
    remove_targets(copy)
    subprocess.run(["tar", "x"], cwd=copy, input=git("archive", COMMITS[version], *taken), check=True)
    move_interop(copy, taken)
    detach_private_files(version, copy, taken)
    return copy, taken


def remove_targets(copy: Path) -> None:
    """Removes the crate's present tests and examples. A released one can be a file where the present one is a folder.

    The members of the workspace stay, because cargo reads their manifests. They include `tests/tonic_fixtures`.
    """
    for path in [*(copy / "tests").iterdir(), *(copy / "examples").iterdir()]:
        if path.is_file():
            path.unlink()
        elif not (path / "Cargo.toml").exists() and path.name != "tonic_fixtures":
            shutil.rmtree(path)
    # A present test of a store may have the name of a released test, but it needs the present `stores/kit`.
    # Its file stays, because a manifest may name it.
    for path in copy.glob("stores/*/tests/*.rs"):
        path.write_text("", encoding="utf-8")


def move_interop(copy: Path, taken: list[str]) -> None:
    """Moves the released `interop/src` to the present manifest. Until 0.1.6, that package was in the root."""
    for name in taken:
        if name.startswith("interop/"):
            text = (copy / name).read_text(encoding="utf-8")
            (copy / "tests" / name).write_text(text.replace('#[path = "../', '#[path = "../../'), encoding="utf-8")
            (copy / name).unlink()


def detach_private_files(version: str, copy: Path, taken: list[str]) -> None:
    """Gives a released test its own commit's `src`, if it includes a file from there. Such a file is not API."""
    for name in taken:
        if name.startswith("tests/") and name.endswith(".rs"):
            text = (copy / name).read_text(encoding="utf-8")
            if PRIVATE_FILE.search(text):
                (copy / name).write_text(PRIVATE_FILE.sub(r"\1released/src/", text), encoding="utf-8")
                archive = git("archive", "--prefix=released/", COMMITS[version], "src")
                subprocess.run(["tar", "x"], cwd=copy, input=archive, check=True)


def mend(copy: Path) -> None:
    """Applies MENDS to the copy. A file that does not have the old text stays unchanged."""
    for name, before, after in MENDS:
        if (path := copy / name).exists() and before in (text := path.read_text(encoding="utf-8")):
            path.write_text(text.replace(before, after), encoding="utf-8")


def targets(taken: list[str], package: str, kind: str) -> list[str]:
    """Returns cargo's flags for the released tests or examples. `package` and `kind` are patterns."""
    flags = set()
    for name in taken:
        if found := re.fullmatch(rf"{package}({kind})s/(\w+)(?:/main)?\.rs", name):
            flags.add(f"--{found[1]}={found[2]}")
    return sorted(flags)


def cargo(version: str, copy: Path, *arguments: str) -> list[Program]:
    """Builds in the copy. Returns the tests and examples."""
    # Cargo tells the builds of the copy and of the original apart only if they differ in a setting.
    # A build script does not depend on the crate, so its package needs the setting too.
    packages = ["mainstay", "mainstay-grpc-example", "mainstay-recipes"]
    apart = [f"--config=profile.dev.package.{name}.codegen-units={5 + VERSIONS.index(version)}" for name in packages]
    command = ["cargo", *arguments, "--locked", *apart, "--message-format=json"]
    # Share the compiled dependencies, but put the programs elsewhere: other steps may be running the present ones.
    folders = {"CARGO_BUILD_BUILD_DIR": str(TARGET), "CARGO_TARGET_DIR": str(TARGET / "released" / "programs")}
    environment = {**os.environ, **folders, "CARGO_INCREMENTAL": "0"}
    built = subprocess.run(command, cwd=copy, env=environment, stdout=subprocess.PIPE, text=True, check=False)
    programs = []
    for line in map(json.loads, built.stdout.splitlines()):
        # Warnings are left out, because these programs use deprecated names.
        if line["reason"] == "compiler-message" and line["message"]["level"] == "error":
            print(line["message"]["rendered"])
        elif line.get("executable") and line["target"]["kind"] != ["bin"]:
            folder = Path(line["manifest_path"]).parent
            name = line["target"]["name"] if folder == copy else f"{folder.name}/{line['target']['name']}"
            programs.append(Program(name, line["executable"], folder, line["target"]["kind"] == ["example"]))
    if built.returncode:
        sys.exit(f"the examples and tests of {version} do not compile against the present crates")
    return programs


def run(program: Program, *arguments: str) -> tuple[bool, str]:
    """Returns true if the program succeeded, and its output."""
    command = ["timeout", str(SECONDS_MAX), program.binary, *arguments]
    ran = subprocess.run(
        command, cwd=program.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    return ran.returncode == 0, ran.stdout


def run_tests(program: Program, changed: dict[str, str]) -> dict[str, bool]:
    """Returns whether each test passes, by name. A listed test runs alone, because it may abort the process."""
    lines = run(program, "--list", "--format", "terse")[1].splitlines()
    tests = [line.removesuffix(": test") for line in lines if line.endswith(": test")]
    alone = [test for test in tests if f"{program.name}::{test}" in changed]
    began = time.monotonic()
    succeeded, output = run(program, "--exact", *(word for test in alone for word in ("--skip", test)))
    print(f"{program.name}: {len(tests) - len(alone)} tests, {time.monotonic() - began:.1f} s", flush=True)
    failed = re.findall(r"^test (\S+)(?: - should panic)? \.\.\. FAILED$", output, re.MULTILINE)
    if not succeeded:
        # Omit the list of passed tests.
        print(output.partition("\nfailures:\n")[2] or output)
        if not failed:
            sys.exit(f"{program.name} was aborted before all tests had ended")
    failed += [test for test in alone if not run(program, "--exact", test)[0]]
    return {f"{program.name}::{test}": test not in failed for test in tests}


def run_example(program: Program) -> dict[str, bool]:
    """Returns whether the example succeeds, or responds to a request if it is a server."""
    began = time.monotonic()
    if program.name in SERVERS:
        succeeded, output = ask(program.binary, SERVERS[program.name])
    else:
        succeeded, output = run(program, *ARGUMENTS.get(program.name, []))
    print(f"examples::{program.name}: {time.monotonic() - began:.1f} s", flush=True)
    if not succeeded:
        print(output)
    return {f"examples::{program.name}": succeeded}


def ask(binary: str, body: bytes | None) -> tuple[bool, str]:
    with subprocess.Popen([binary, "0"], stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout
            address = server.stdout.readline().strip().rpartition("/")[2]
            connection = http.client.HTTPConnection(address, timeout=10)
            connection.request("POST" if body else "GET", "/", body, {"content-type": "application/json"})
            status = connection.getresponse().status
            return status == 200, f"the response was {status}"
        except (OSError, http.client.HTTPException) as error:
            return False, f"no response: {error}"
        finally:
            server.kill()


def read_changed(path: Path) -> dict[str, str]:
    lines = path.read_text(encoding="utf-8").splitlines()
    rows = [line.split(maxsplit=1) for line in lines if line and not line.startswith("#")]
    if bare := [row[0] for row in rows if len(row) < 2]:
        sys.exit(f"{path} gives no reason for {', '.join(bare)}")
    return dict(rows)


def check(version: str) -> None:
    copy, taken = take_out(version)
    flags = targets(taken, r"(?:(?:stores|crates)/\w+/)?", "test|example")
    # The programs in stores/examples include files of examples/, so both must be of one commit.
    bins = ["--bins"] if any(name.startswith("stores/examples/") for name in taken) else []
    cargo(version, copy, "check", "--workspace", *NEWER_PACKAGES, "--all-features", *bins, *flags)
    print(f"{len(flags)} test binaries and examples of {version} compile")


def run_all(version: str) -> list[str]:
    """Returns the faults."""
    listed = f".ci/released/{version}.txt"
    changed = read_changed(ROOT / listed) if (ROOT / listed).exists() else {}
    copy, taken = take_out(version)
    mend(copy)
    programs = cargo(version, copy, "build", *targets(taken, "", "example"))
    if version in WITH_TESTS:
        programs += cargo(version, copy, "test", "--no-run", *targets(taken, "", "test"))
        stores = targets(taken, r"(?:stores|crates)/\w+/", "test")
        others = ["--workspace", "--exclude=mainstay", *NEWER_PACKAGES, "--all-features"]
        programs += cargo(version, copy, "test", "--no-run", *others, *stores)
    examples = [program for program in programs if program.is_example and program.name not in ENDLESS]
    passes: dict[str, bool] = {}
    # The examples mostly wait, so they run beside the tests.
    with ThreadPoolExecutor(1) as beside:
        results = beside.map(run_example, sorted(examples))
        for program in sorted(program for program in programs if not program.is_example):
            passes |= run_tests(program, changed)
        for result in results:
            passes |= result
    print(f"{len(passes)} tests and examples of {version}, {len(changed)} of them fail on purpose")

    faults = [f"{name} of {version} fails" for name, passed in passes.items() if not passed and name not in changed]
    if faults:
        faults.append(f"fix the crate, or list the test in {listed} if its old result was wrong")
    for name in changed:
        if passes.get(name, True):
            state = "passes" if name in passes else "does not exist"
            faults.append(f"{name} is listed in {listed}, but it {state}: remove it from the list")
    return faults


def main() -> None:
    match [VERSIONS[-1] if word == "newest" else word for word in sys.argv[1:]]:
        case ["versions"]:
            print(json.dumps(VERSIONS))
        case ["samples"]:
            for version in VERSIONS:
                check_kept(version)
        case ["check" | "run", *chosen] if unknown := sorted(set(chosen) - set(VERSIONS)):
            sys.exit(f"there is no release {', '.join(unknown)}; choose from: {' '.join(VERSIONS)}")
        case ["check", *chosen]:
            for version in VERSIONS:
                check_kept(version)
            for version in chosen or VERSIONS:
                check(version)
        case ["run", *chosen]:
            for version in chosen or VERSIONS:
                check_kept(version)
            if faults := [fault for version in chosen or VERSIONS for fault in run_all(version)]:
                sys.exit("\n".join(faults))
            for version in chosen or VERSIONS:
                if version not in WITH_TESTS:
                    check(version)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
