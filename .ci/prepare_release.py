"""Turns the manifests, the install lines and the links into their published form.

    prepare_release.py <URL of the repository>   such as https://github.com/OWNER/mainstay

An uploaded page cannot be corrected. So this fails, and changes no file, if a page would still have a path to one of
our crates, or call them unpublished. .ci/releasing.md has the other steps of a release.
"""

import os
import re
import subprocess
import sys
import tomllib
from datetime import UTC, datetime
from pathlib import Path

import links

URL = re.compile(r"https://[\w.-]+(?:/[\w.-]+){2,}")
# The notes that go away. A space also matches a line break.
NOTES = [
    r"The crate is not published yet\. Add it by its path, or \[pin a commit\]\S+:",
    r"Until the crates? (?:is|are) published, \[add a path or a commit\]\S+\.",
    r"# not published yet",
]
# These are wider than the replacements, so that a new wording is noticed.
LEFTOVERS = [
    # The examples and tests stay unpublished.
    r"(?<!`e2e`\sare\s)(?:not|n't) (?:been |yet )*published|unpublished",
    r"not yet released|not released yet",
    r"until (?:the crates?|mainstay\S*) (?:is|are) published",
    r"not (?:yet )?on crates\.io",
    r"\] - unreleased",
    r"mainstay[\w-]* = \{[^}]*\bpath\s*=",
    r'path\s*=\s*"[./]*mainstay|--path [./]*mainstay',
    r"<URL of",
]


def wrapped(pattern: str) -> str:
    """Lets each space match a line break, also in a doc comment."""
    return pattern.replace(" ", r"\s+(?://[/!]\s+)?")


def published_page(text: str, url: str, version: str) -> str:
    for note in map(wrapped, NOTES):
        # A whole paragraph, a whole line, the start of a line, or a later part of a line.
        for place in (rf"(?<=\n\n){note}\n\n", rf"^//! {note}\n//!\n", rf"^{note}\s", rf" {note}"):
            text = re.sub(place, "", text, flags=re.MULTILINE)
    replacements = {
        r'path = "\.\./mainstay[\w/]*"': f'version = "{version}"',
        r"The crates are not on crates\.io yet\. Where a page gives only a version,": "To use a specific commit,",
        r"<URL of this repository>": url,
        r"(?<=\]\s-\s)unreleased": str(datetime.now(UTC).date()),
    }
    for pattern, replacement in replacements.items():
        text = re.sub(wrapped(pattern), replacement, text)
    return text


def published_manifest(text: str, url: str) -> str:
    return re.sub(r'(?m)^(?:# The owner sets .*\n)?repository = ".*"$', f'repository = "{url}"', text)


def leftovers(file: Path, text: str) -> list[str]:
    found = re.finditer(wrapped("|".join(LEFTOVERS)), text, re.IGNORECASE)
    return [f"{file}: {' '.join(match[0].split())}" for match in found]


def tracked(*patterns: str) -> list[Path]:
    return [Path(name) for name in subprocess.check_output(["git", "ls-files", *patterns], text=True).splitlines()]


def main() -> None:
    url = sys.argv[-1].rstrip("/").removesuffix(".git")
    if len(sys.argv) != 2 or not URL.fullmatch(url):
        sys.exit(__doc__)
    os.chdir(Path(__file__).resolve().parent.parent)
    version = tomllib.loads(links.read(Path("Cargo.toml")))["workspace"]["package"]["version"]
    pages = [*tracked("*.md"), *filter(links.is_api, tracked("*.rs"))]
    files = {page: published_page(links.read(page), url, version) for page in pages}
    if left := [line for page, text in files.items() for line in leftovers(page, text)]:
        sys.exit("\n".join([*left, "no file was changed; reword these places, or add a replacement to this script"]))
    files |= {manifest: published_manifest(links.read(manifest), url) for manifest in tracked("*Cargo.toml")}
    for file, text in files.items():
        if text != links.read(file):
            file.write_text(text, encoding="utf-8")
    subprocess.run([sys.executable, ".ci/links.py", "write"], check=True)
    print(f"the pages of {version} have their published form; review `git diff`")


if __name__ == "__main__":
    main()
