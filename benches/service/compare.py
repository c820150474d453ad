#!/usr/bin/env python3
"""Prints the cost of building one small service with the layers of each crate.

It builds in a copy of the repository, with Cargo's default profiles. Each program must serve a request, on port 3000.
"""

import os
import resource
import shutil
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The title of each row, and its feature.
ROWS = {
    "axum and reqwest alone": "",
    "**mainstay**": "mainstay",
    "seatbelt": "seatbelt",
    "tower-resilience": "tower-resilience",
    "tower and reqwest-retry": "tower",
}
# The rows take turns, and the lowest time counts, because the speed of a shared machine drifts.
ROUNDS = 2
EDITS = 3


def program(feature: str) -> str:
    return f"with-{feature}" if feature else "plain"


def seconds_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def build(package: Path, target: Path, feature: str, profile: str) -> float:
    """Builds one program, and returns the processor seconds."""
    command = ["cargo", "build", "--quiet", "--locked", "--no-default-features", f"--features={feature}"]
    command += [f"--bin={program(feature)}", f"--profile={profile}", f"--target-dir={target}"]
    before = seconds_of_children()
    subprocess.run(command, cwd=package, check=True)
    return seconds_of_children() - before


def rebuild(package: Path, target: Path, feature: str, edit: int) -> float:
    """Adds a statement to `main`, and returns the processor seconds of the next debug build."""
    source = package / "src/bin" / f"{program(feature)}.rs"
    source.write_text(source.read_text().replace("    serve(", f'    println!("{edit}");\n    serve('))
    return build(package, target, feature, "dev")


def check(binary: Path) -> None:
    """Fails unless the program responds, because the compiler could drop the layers of a broken one."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with subprocess.Popen(binary, env={"NO_PROXY": "*"}, stdout=subprocess.DEVNULL) as server:
        try:
            time.sleep(0.5)
            if server.poll() is not None:
                raise SystemExit(f"{binary.name} has ended; is port 3000 free?")
            with opener.open("http://127.0.0.1:3000/orders", timeout=10) as response:
                if (body := response.read()) != b"in stock":
                    raise SystemExit(f"{binary.name} responded with {body!r}")
        finally:
            server.kill()


def debug_times(package: Path, target: Path, feature: str) -> tuple[float, float]:
    """Returns the seconds of a clean build, and of a rebuild."""
    clean = build(package, target, feature, "dev")
    edited = min(rebuild(package, target, feature, edit) for edit in range(EDITS))
    shutil.rmtree(target)
    return clean, edited


def release_megabytes(package: Path, target: Path, feature: str) -> float:
    """Returns the size of the release binary. It is not timed, so the rows can share `target`."""
    build(package, target, feature, "plain")
    binary = target / "plain" / program(feature)
    check(binary)
    return binary.stat().st_size / 1e6


def measure(folder: Path) -> dict[str, list[float]]:
    """Returns the three figures of each feature."""
    source = folder / "source"
    shutil.copytree(ROOT, source, ignore=shutil.ignore_patterns("target", ".git"))
    package = source / "benches/service"
    sizes = {feature: release_megabytes(package, folder / "release", feature) for feature in ROWS.values()}
    rounds = [{feature: debug_times(package, folder / "debug", feature) for feature in sizes} for _ in range(ROUNDS)]
    figures = {}
    for feature, size in sizes.items():
        clean, edited = zip(*(times[feature] for times in rounds), strict=True)
        figures[feature] = [min(clean), min(edited), size]
    return figures


def main() -> None:
    # These would change the default profile, or serve a build from a cache.
    for name in ("CARGO_INCREMENTAL", "RUSTC_WRAPPER"):
        os.environ.pop(name, None)
    with tempfile.TemporaryDirectory() as scratch:
        figures = measure(Path(scratch))
    print("| Layers | A clean debug build | A rebuild after an edit | The release binary |\n|---|--:|--:|--:|")
    for title, feature in ROWS.items():
        added = [own - base for own, base in zip(figures[feature], figures[""], strict=True)]
        clean, edited, size = added if feature else figures[""]
        sign = "+" if feature else ""
        print(f"| {title} | {clean:{sign}.0f} s | {edited:{sign}.1f} s | {size:{sign}.1f} MB |")


if __name__ == "__main__":
    main()
