"""Fails if a link in the rendered docs of our crates leads to no file, or to no anchor in it. Also fails if a
reader must scroll to see a line of Rust or TOML.

    rendered.py <target/doc>

Links to the web are not followed.
"""

import html
import os
import re
import sys
from functools import cache
from pathlib import Path
from urllib.parse import unquote

# The docs of trait impls are left out. Most are copied from other crates, with links that are not ours.
IMPLS = re.compile(r'<h2 id="(?:trait|synthetic|blanket)-implementations"')
LINK = re.compile(r'<(?:a|img) [^>]*?(?:href|src)="([^"]*)"')
OUTSIDE = ("http://", "https://", "data:", "mailto:")
# Commands and the output of programs are left out, because many cannot be wrapped.
CODE = re.compile(r'<pre class="(?:rust rust-example|language-toml)[^>]*>(.*?)</pre>', re.DOTALL)
# A code block of rustdoc has room for 908 pixels, and a character takes 9.6.
COLUMNS = 94


@cache
def anchors(page: Path) -> set[str]:
    text = page.read_text(encoding="utf-8")
    # Other crates link to the private path of an item. That page redirects, and keeps the anchor.
    if redirect := re.search(r'http-equiv="refresh" content="0;URL=([^"]*)"', text):
        return anchors(Path(os.path.normpath(page.parent / redirect[1])))
    return set(re.findall(r' id="([^"]*)"', text))


def is_alive(page: Path, link: str) -> bool:
    file, _, anchor = html.unescape(link).partition("#")
    target = Path(os.path.normpath(page.parent / unquote(file))) if file else page
    # A script makes the anchors for the lines of a source file.
    if not anchor or target.name.endswith(".rs.html"):
        return target.is_file()
    return target.is_file() and not anchors(target).isdisjoint({anchor, unquote(anchor)})


def wide_lines(content: str) -> list[str]:
    # The pages with the settings files let the browser wrap their comments.
    if "white-space: pre-wrap" in content:
        return []
    # The methods from `Deref` have the examples of other crates.
    content, _, _ = content.partition('id="deref-methods')
    code = html.unescape(re.sub(r"<[^>]*>", "", "\n".join(CODE.findall(content))))
    return [line for line in code.splitlines() if len(line) > COLUMNS]


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    folder = Path(sys.argv[1])
    count, dead, wide = 0, [], []
    for page in sorted(folder.glob("mainstay*/**/*.html")):
        _, _, content = page.read_text(encoding="utf-8").partition('id="main-content"')
        content = IMPLS.split(content, maxsplit=1)[0]
        wide += [f"{page.relative_to(folder)}: {line}" for line in wide_lines(content)]
        links = {link for link in LINK.findall(content) if not link.startswith(OUTSIDE)}
        count += len(links)
        dead += [f"{page.relative_to(folder)}: {link}" for link in sorted(links) if not is_alive(page, link)]
    if dead or not count:
        sys.exit("\n".join([*dead, f"{len(dead)} of {count} links in {folder} are dead"]))
    if wide:
        sys.exit("\n".join([*wide, f"{len(wide)} lines of code have more than {COLUMNS} columns"]))
    print(f"{count} links in {folder} are alive, and all code fits")


if __name__ == "__main__":
    main()
