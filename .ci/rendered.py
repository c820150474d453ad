"""Fails if a link in the rendered docs of our crates leads to no file, or to no anchor in it.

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


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    folder = Path(sys.argv[1])
    count, dead = 0, []
    for page in sorted(folder.glob("mainstay*/**/*.html")):
        _, _, content = page.read_text(encoding="utf-8").partition('id="main-content"')
        links = {link for link in LINK.findall(IMPLS.split(content, maxsplit=1)[0]) if not link.startswith(OUTSIDE)}
        count += len(links)
        dead += [f"{page.relative_to(folder)}: {link}" for link in sorted(links) if not is_alive(page, link)]
    if dead or not count:
        sys.exit("\n".join([*dead, f"{len(dead)} of {count} links in {folder} are dead"]))
    print(f"{count} links in {folder} are alive")


if __name__ == "__main__":
    main()
