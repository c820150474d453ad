"""Builds the first program of each main page with only the Cargo lines of that page, and runs it.

    pages.py <folder> [page]...   writes the packages into this folder, outside of the workspace

A page without a `[dependencies]` block has the README's lines, with the features that it names before its program.
Pages with equal lines share a package. All packages share cargo's target folder, and start from our lock file.
A program that is marked `no_run` needs a server or never ends, so it is only built.
"""

import json
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
MAIN = "any-service breaker bulkhead clients coordination grpc idempotency retry servers status testing timeout tracing"
PAGES = ["README.md", *(f"docs/{name}.md" for name in MAIN.split())]
BLOCK = re.compile(r"^```(\S*)\n(.*?)^```", re.MULTILINE | re.DOTALL)
FEATURES = set(tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["features"])

Dependencies = dict[str, dict[str, Any]]


def own_lines(text: str) -> Dependencies:
    """Returns the dependencies of the first block in `text` that has any."""
    for language, code in BLOCK.findall(text):
        if language == "toml" and "dependencies]" in code:
            tables = tomllib.loads(code)
            lines = tables.get("dependencies", {}) | tables.get("dev-dependencies", {})
            return {name: {"version": line} if isinstance(line, str) else line for name, line in lines.items()}
    return {}


def named_features(text: str) -> list[str]:
    """Returns the features in sentences such as "It needs the features `a` and `b`"."""
    lists = re.findall(r"[Ff]eatures?:?\s+((?:`[\w-]+`(?:,|\s|and)*)+)", text)
    return sorted(FEATURES.intersection(re.findall(r"`([\w-]+)`", " ".join(lists))))


def dependencies(introduction: str, program: str) -> Dependencies:
    lines = own_lines(introduction)
    if not lines:
        readme = own_lines((ROOT / "README.md").read_text(encoding="utf-8"))
        # An unused crate could turn on a feature that the program lacks.
        lines = {name: line for name, line in readme.items() if f"{name}::" in program}
        lines["mainstay"] = {"features": named_features(introduction)}
    lines["mainstay"]["path"] = str(ROOT)
    return lines


def manifest(name: str, lines: Dependencies) -> str:
    text = f'[workspace]\n\n[package]\nname = "{name}"\nedition = "2024"\n\n[profile.dev]\ndebug = false\n'
    for crate, line in sorted(lines.items()):
        text += f"\n[dependencies.{crate}]\n"
        text += "".join(f"{key} = {json.dumps(value)}\n" for key, value in line.items())
    return text


def passes(page: str, folder: Path, packages: dict[str, Path]) -> bool:
    text = (ROOT / page).read_text(encoding="utf-8")
    block = next(block for block in BLOCK.finditer(text) if block[1].startswith("rust"))
    program = block[2] if "fn main" in block[2] else block[2] + "fn main() {}\n"
    lines = dependencies(text[: block.start()], program)
    name = Path(page).stem.lower()
    package = packages.setdefault(manifest("", lines), folder / name)
    if not package.exists():
        (package / "src/bin").mkdir(parents=True)
        (package / "Cargo.toml").write_text(manifest(f"page-{name}", lines), encoding="utf-8")
        shutil.copy(ROOT / "Cargo.lock", package)
    (package / f"src/bin/{name}.rs").write_text(program, encoding="utf-8")
    verb = "build" if "no_run" in block[1] else "run"
    command = ["cargo", verb, "--quiet", "--manifest-path", str(package / "Cargo.toml"), "--bin", name]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=3600)
    print(f"{page}: cargo {verb} " + ("passes" if result.returncode == 0 else f"fails\n{result.stderr}"), flush=True)
    return result.returncode == 0


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    packages: dict[str, Path] = {}
    failed = [page for page in sys.argv[2:] or PAGES if not passes(page, Path(sys.argv[1]), packages)]
    if failed:
        sys.exit(f"the Cargo lines of these pages are not enough: {', '.join(failed)}")


if __name__ == "__main__":
    main()
