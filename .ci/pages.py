"""Builds the first program of each main page with only the Cargo lines of that page, and runs it.

    pages.py <folder> [page]...   writes the packages into this folder, outside of the workspace

A page without a `[dependencies]` block has the README's lines, with the features that it names before its program.
Pages with equal lines share a package. All packages share cargo's target folder, and start from our lock file.
A program that is marked `no_run` or `ignore` needs a server or never ends, so it is only built.

`page#heading` is the first program of a section. A section of the README adds its lines to the README's first lines.
A section of a chapter has the chapter's lines. In the chapters on axum and payments, all blocks form one program.

The short examples count as pages: their first comment names their features. `handler` is an axum handler that returns
a `CallError`, with the README's lines.
"""

import json
import re
import shutil
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
MAIN = "breaker bulkhead coordination idempotency layers retry servers status testing timeout tracing"
CHAPTERS = "1-stack 2-http-client 3-sdk 4-axum 5-payment 6-outages 7-job 8-tonic 9-deploy"
PAGES = ["README.md", *(f"docs/{name}.md" for name in MAIN.split())]
PAGES += [f"docs/guide/{name}.md" for name in CHAPTERS.split()]
PAGES += ["stores/postgres/README.md", "stores/postgres/docs/webhooks.md"]
SHORT = "timeout retry breaker bulkhead idempotency trace six_layers quorum"
EXAMPLES = [f"examples/{name}.rs" for name in SHORT.split()]
WHOLE_CHAPTERS = ["docs/guide/4-axum.md", "docs/guide/5-payment.md"]
SECTIONS = [
    "README.md#An async function",
    "README.md#An axum server with idempotency keys",
    "README.md#A tonic server and client",
    "README.md#A leader lock",
    "README.md#Compose the layers",
    "docs/guide/8-tonic.md#The client",
    "docs/coordination.md#Several processes",
    "docs/idempotency.md#A function with a key",
    "docs/databases.md#With sqlx",
    "docs/testing.md#A leader lock",
    "docs/tracing.md#With tonic",
]
# The heading above each program's Cargo lines in the README of the recipes, and cargo's verb.
RECIPES = {
    "examples/recipes/deadpool.rs": ("A database with deadpool-postgres", "build"),
    "examples/recipes/ledger.rs": ("A ledger with six layers", "run"),
}
PLACE_OF_POOL = "// Copy the function `pool` here."
TOKIO_FEATURE = re.compile(r"tokio's\s+feature\s+`([\w-]+)`")
BLOCK = re.compile(r"^```(\S*)\n(.*?)^```", re.MULTILINE | re.DOTALL)
FEATURES = set(tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["features"])

HANDLER = """
use axum::{Router, extract::State, routing::get};
use mainstay::stack::{CallError, ClientStack, SendWith};

async fn orders(State(stack): State<ClientStack>) -> Result<String, CallError<reqwest::Error>> {
    let request = reqwest::Client::new().get("http://127.0.0.1:3000/orders");
    Ok(request.send_with(&stack).await?.text().await?)
}

fn main() {
    let _ = Router::new().route("/orders", get(orders));
}
"""

Dependencies = dict[str, dict[str, Any]]


@dataclass
class Program:
    name: str
    introduction: str
    code: str
    verb: str = "run"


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
        lines["mainstay"] = {"features": named_features(TOKIO_FEATURE.sub("", introduction))}
        for feature in TOKIO_FEATURE.findall(introduction):
            lines["tokio"]["features"].append(feature)
    lines["mainstay"]["path"] = "../mainstay"
    if "mainstay-postgres" in lines:
        lines["mainstay-postgres"]["path"] = "../mainstay/stores/postgres"
    for line in lines.values():
        if "path" in line:
            line["path"] = line["path"].replace("../mainstay", str(ROOT))
    return lines


def readme_dependencies(introduction: str) -> Dependencies:
    lines = dependencies(program_of("README.md").introduction, "") | own_lines(introduction)
    lines["mainstay"]["features"] += named_features(introduction)
    return lines


def manifest(name: str, lines: Dependencies) -> str:
    text = f'[workspace]\n\n[package]\nname = "{name}"\nedition = "2024"\n\n[profile.dev]\ndebug = false\n'
    for crate, line in sorted(lines.items()):
        text += f"\n[dependencies.{crate}]\n"
        text += "".join(f"{key} = {json.dumps(value)}\n" for key, value in line.items())
    return text


def pool_of(driver: str) -> str:
    """Returns the function that a page asks its reader to copy."""
    text = (ROOT / "stores/postgres/README.md").read_text(encoding="utf-8")
    pools: list[str] = re.findall(r"^fn pool\(.*?^}\n", text, re.MULTILINE | re.DOTALL)
    return next(pool for pool in pools if f"{driver}::" in pool)


def program_of(page: str) -> Program:
    if page == "handler":
        return Program(page, program_of("README.md").introduction, HANDLER)
    page, _, heading = page.partition("#")
    text = (ROOT / page).read_text(encoding="utf-8")
    name = Path(page).stem.lower()
    if page.startswith("docs/guide/"):
        name = f"chapter-{name}"
    if page.startswith("stores/postgres/"):
        name = f"postgres-{name}"
    if heading:
        lines = text.partition("```rust")[0] if page.startswith("docs/guide/") else ""
        text = lines + text[text.index(f"# {heading}\n") :]
        name += "-" + heading.lower().replace(" ", "-")
    if page in RECIPES:
        heading, verb = RECIPES[page]
        notes = (ROOT / "examples/recipes/README.md").read_text(encoding="utf-8")
        return Program(f"recipe-{name}", notes[notes.index(f"# {heading}\n") :], text, verb)
    if page in EXAMPLES:
        return Program(f"example-{name}", text.partition("```")[0].replace("//!", ""), text)
    blocks = [block for block in BLOCK.finditer(text) if block[1].startswith("rust")]
    code = "".join(block[2] for block in blocks) if page in WHOLE_CHAPTERS else blocks[0][2]
    code = code.replace(PLACE_OF_POOL, pool_of("sqlx" if "sqlx::" in code else "deadpool_postgres"))
    code += "" if "fn main" in code else "fn main() {}\n"
    return Program(name, text[: blocks[0].start()], code, "run" if blocks[0][1] == "rust" else "build")


def create_package(package: Path, lines: Dependencies) -> None:
    (package / "src/bin").mkdir(parents=True)
    (package / "Cargo.toml").write_text(manifest(f"page-{package.name}", lines), encoding="utf-8")
    shutil.copy(ROOT / "Cargo.lock", package)


def passes(page: str, folder: Path, packages: dict[str, Path]) -> bool:
    program = program_of(page)
    name, verb = program.name, program.verb
    if page.startswith("README.md#"):
        lines = readme_dependencies(program.introduction)
    else:
        lines = dependencies(program.introduction, program.code)
    package = packages.setdefault(manifest("", lines), folder / name)
    if not package.exists():
        create_package(package, lines)
    (package / f"src/bin/{name}.rs").write_text(program.code, encoding="utf-8")
    command = ["cargo", verb, "--quiet", "--manifest-path", str(package / "Cargo.toml"), "--bin", name]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=3600)
    print(f"{page}: cargo {verb} " + ("passes" if result.returncode == 0 else f"fails\n{result.stderr}"), flush=True)
    return result.returncode == 0


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    packages: dict[str, Path] = {}
    pages = sys.argv[2:] or ["handler", *PAGES, *SECTIONS, *EXAMPLES, *RECIPES]
    failed = [page for page in pages if not passes(page, Path(sys.argv[1]), packages)]
    if failed:
        sys.exit(f"the Cargo lines of these pages are not enough: {', '.join(failed)}")


if __name__ == "__main__":
    main()
