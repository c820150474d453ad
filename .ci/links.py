"""Makes the links of the pages work both in the repository and in rustdoc.

    links.py write   rewrites the pages, the attributes that include them, and the files in src/guide
    links.py check   fails if `write` would change a file

Write an ordinary relative link, and run `write`. It turns `[text](retry.md)` into `[text][retry.md]`, and defines that
label twice: at the end of the page for the repository, and in an attribute before the page for rustdoc. In Markdown,
the first definition of a label wins. A link to a source file leads to its module in rustdoc, or to the item that the
link's text names. A source view has no headings, so the anchor of such a link stays only in its label.

The README's definitions go into a file that src/lib.rs includes, so that they do not fill the top of the crate.
Only those that depend on a feature stay in an attribute.

A layer's page is the head of its module's docs: `mod.rs` includes it after its first sentence. A link to that page
leads to the module, or to the list of features if the module is turned off. src/guide.rs has only its doc tests.

In rustdoc, a link to any other file leads to the repository, at the tag of this version. While `repository` in
Cargo.toml is empty, it leads to a list of file names instead.
"""

import base64
import os
import re
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path

PICTURE_TYPES = {".png": "image/png", ".svg": "image/svg+xml"}
ELSEWHERE = Path("src/guide/elsewhere.md")
README = Path("README.md")
README_LINKS = Path("src/guide/readme-links.txt")
ELSEWHERE_HEAD = """\
# Other crates and files

<!-- .ci/links.py writes this page for rustdoc. -->

## Pages of the companion crates

Each crate has its own API docs. The links below work once you have built them, as with
`cargo doc --open -p mainstay-postgres`.

| Crate | Page | File in the repository |
|---|---|---|
"""
FILES_HEAD = "\n## Files\n\nOpen these in a clone of the repository:\n\n"

INCLUDE = re.compile(
    r'^(?<!#\[cfg\(doctest\)\]\n)#(!?)\[(?:cfg_attr\(\s*(?:doc|all\(doc, not\(doctest\)\)),\s*)?'
    r'doc = include_str!\("([^"]+)"\)',
    re.MULTILINE,
)
ATTRIBUTE = re.compile(r'(?ms)^#!?\[cfg_attr\(\s*all\(doc, not\(doctest\)\),\s*doc = "",.*?doc = ""\s*\)\]\n')
DEFINITION = re.compile(r"^\[([^\]]+)\]: (?!https?:)(\S+)\n", re.MULTILINE)
# Code is matched too, so that brackets in it are skipped.
LINK = re.compile(r"(?ms)^```.*?^```|(`+).*?\1|\]\((?P<target>[^)#:\s][^):\s]*)\)|\]\[(?P<label>[^\]]+)\]")


@dataclass(frozen=True)
class Place:
    """A module or an item in rustdoc. It exists if all its `conditions` hold."""

    crate: str
    path: tuple[str, ...] = ()
    conditions: tuple[str, ...] = ()

    def join(self, name: str) -> "Place":
        return Place(self.crate, (*self.path, name), self.conditions)

    def name(self, seen_from: str = "") -> str:
        return "::".join(["crate" if self.crate == seen_from else self.crate, *self.path])

    def html(self) -> str:
        """Returns the file of a module or a struct."""
        *folders, last = self.crate, *self.path
        return "/".join([*folders, f"struct.{last}.html" if last[0].isupper() else f"{last}/index.html"])

    def published(self) -> str:
        return f"https://docs.rs/{self.crate.replace('_', '-')}/latest/{self.html()}"


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def module_of(source: Path) -> Place:
    """Returns the innermost public module that contains a source file."""
    at = source.parts.index("src")
    folder = Path(*source.parts[: at + 1])
    crate = f"mainstay_{source.parts[at - 1]}" if at else "mainstay"
    parent, is_public = folder / "lib.rs", True
    path: list[str] = []
    conditions: list[str] = []
    for name in source.with_suffix("").parts[at + 1 :]:
        if name in ("lib", "mod"):
            break
        declared = re.search(rf"(?m)^(?:#\[cfg\((.*)\)\]\n)?(pub )?(?:pub\(\w+\) )?mod {name};", read(parent))
        if not declared:
            sys.exit(f"{parent} does not declare the module of {source}")
        is_public = is_public and bool(declared[2])
        path += [name] if is_public else []
        conditions += [declared[1]] if declared[1] else []
        folder /= name
        parent = folder / "mod.rs"
    return Place(crate, tuple(path), tuple(conditions))


def place_of(source: Path, include: re.Match[str]) -> Place:
    """Returns the module or item whose docs include a page."""
    item = re.compile(r"^pub (?:mod|struct) (\w+)", re.MULTILINE).search(include.string, include.end())
    return module_of(source).join(item[1]) if item and not include[1] else module_of(source)


def resolve(origin: Path, target: str) -> tuple[Path, str]:
    file, mark, anchor = target.partition("#")
    return Path(os.path.normpath(origin.parent / file)), mark + anchor


def is_api(file: Path) -> bool:
    return file.suffix == ".rs" and "src" in file.parts and file.parts[0] in ("src", "stores", "crates")


def label_of(file: Path, text: str = "") -> str:
    """Returns the path of an item, or a short name of a file that is unique in the repository."""
    if is_api(file):
        item = re.search(r"\[`(?:\w+::)*?([A-Z][\w:]*)`$", text)
        return (module_of(file).join(item[1]) if item else module_of(file)).name()
    if file == Path("docs/README.md"):
        return str(file)
    return "/".join(part for part in file.parts if part not in ("docs", "stores", "crates")) or str(file)


def has_heading(source: Path, anchor: str) -> bool:
    headings = re.findall(r"(?m)^ *//[/!] #+ (.*)", read(source))
    return any(re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") == anchor for heading in headings)


def with_labels(page: Path) -> tuple[str, dict[str, str]]:
    """Returns a page with a label in each relative link, and the target of each label."""
    defined = dict(DEFINITION.findall(read(page)))
    used: dict[str, str] = {}

    def replace(link: re.Match[str]) -> str:
        if label := link["label"]:
            if label in defined:
                used[label] = defined[label]
            elif f"\n[{label}]: " not in link.string:
                sys.exit(f"{page} does not define the link [{label}]")
        if not link["target"]:
            return link[0]
        file, anchor = resolve(page, link["target"])
        label = label_of(file, link.string[: link.start()]) + anchor
        used[label] = link["target"]
        return f"][{label}]"

    text = LINK.sub(replace, DEFINITION.sub("", read(page))).rstrip() + "\n"
    used = dict(sorted(used.items()))
    definitions = ""
    for label, target in used.items():
        file, _ = resolve(page, target)
        if is_api(file) and (heading := label.partition("#")[2]):
            if not has_heading(file, heading):
                sys.exit(f"{page} links to the heading #{heading}, which {file} does not have")
            target = target.partition("#")[0]
            used[label] = f"{target}#{heading}"
        definitions += f"[{label}]: {target}\n"
    return text + (f"\n{definitions}" if used else ""), used


def data_url(picture: Path) -> str:
    """Returns a URL that contains the picture, because rustdoc copies no images."""
    return f"data:{PICTURE_TYPES[picture.suffix]};base64,{base64.b64encode(picture.read_bytes()).decode()}"


def anchor_of(file: Path) -> str:
    return re.sub(r"\W+", "-", str(file).lower())


class Manual:
    """All pages that rustdoc shows."""

    def __init__(self) -> None:
        sources = [*Path().glob("src/**/*.rs"), *Path().glob("stores/*/src/**/*.rs")]
        sources += Path().glob("crates/*/src/**/*.rs")
        self.sources = [source for source in sorted(sources) if INCLUDE.search(read(source))]
        self.places: dict[Path, Place] = {}
        for source in self.sources:
            for include in INCLUDE.finditer(read(source)):
                self.places[resolve(source, include[2])[0]] = place_of(source, include)
        self.elsewhere: set[Path] = set()
        self.pictures: dict[Path, str] = {}
        manifest = tomllib.loads(read(Path("Cargo.toml")))
        self.without_a_default = {f'not(feature = "{name}")' for name in manifest["features"]["default"]}
        package = manifest["workspace"]["package"]
        self.repository: str = package["repository"]
        self.tag = f"v{package['version']}"

    def definitions(self, crate: str, label: str, file: Path, anchor: str) -> list[tuple[str, str]]:
        """Returns the condition and the target of each definition of a label, for a page of `crate`."""
        guide = Place("mainstay", ("guide",)).name(crate)
        if file.suffix in PICTURE_TYPES:
            self.pictures[ELSEWHERE.with_name(f"{file.name}.txt")] = f"[{label}]: {data_url(file)}\n"
            return [("", f'include_str!("guide/{file.name}.txt")')]
        file = file / "README.md" if file / "README.md" in self.places else file
        place = self.places.get(file)
        if is_api(file):
            first, *path = label.partition("#")[0].split("::")
            place = Place(first, tuple(path), module_of(file).conditions)
        if place and place.crate in (crate, "mainstay"):
            conditions = place.conditions if place.crate == crate else ()
            missing = [(f"not({condition})", f"{guide}::features") for condition in conditions]
            # docs.rs builds a companion crate alone, so its mainstay can lack the module of a page.
            if place.crate != crate and place.conditions and not is_api(file):
                missing = [("docsrs", place.published() + anchor)]
            return [*missing, ("", place.name(crate) + anchor)]
        if self.repository and not place:
            view = "tree" if file.is_dir() else "blob"
            return [("", f"{self.repository}/{view}/{self.tag}/{file}{anchor}")]
        # An intra-doc link cannot lead to a crate that is not a dependency.
        if place and is_api(file):
            file = next(page for page, its in self.places.items() if its == Place(place.crate))
        self.elsewhere.add(file)
        published = [("docsrs", self.places[file].published() + anchor)] if place else []
        return [*published, ("", f"{guide}::elsewhere#{anchor_of(file)}")]

    def elsewhere_page(self) -> tuple[str, list[tuple[str, str, str]]]:
        """Returns the page that lists all targets outside of the crate, and the definitions of its links."""
        pages, files = ELSEWHERE_HEAD, ""
        definitions = []
        for file in sorted(self.elsewhere):
            name = f'<span id="{anchor_of(file)}">`{file}`</span>'
            if not (place := self.places.get(file)):
                files += f"- {name}\n"
                continue
            title = f"`{place.name()}`"
            # A crate with its own lock file has its own target folder.
            if not Path(*file.parts[:2], "Cargo.lock").exists():
                title = f"[{title}][{label_of(file)}]"
                definitions.append(("docsrs", label_of(file), place.published()))
                definitions.append(("", label_of(file), f"../../../{place.html()}"))
            pages += f"| {place.crate.replace('_', '-')} | {title} | {name} |\n"
        return pages + (FILES_HEAD + files if files else ""), definitions

    def files(self) -> dict[Path, str]:
        """Returns the wanted text of each page, and of each source file that includes one."""
        files: dict[Path, str] = {}
        links: dict[Path, list[tuple[str, str, str]]] = {}
        for page, place in self.places.items():
            if page.suffix != ".md" or page == ELSEWHERE:
                continue
            files[page], labels = with_labels(page)
            links[page] = [
                (condition, label, url)
                for label, target in labels.items()
                for condition, url in self.definitions(place.crate, label, *resolve(page, target))
            ]
        files[ELSEWHERE], links[ELSEWHERE] = self.elsewhere_page()
        readme = links.pop(README)
        files[README_LINKS] = definitions_file([(label, url) for condition, label, url in readme if not condition])
        # The crate's front page assumes the default features.
        links[README_LINKS] = [link for link in readme if link[0] and link[0] not in self.without_a_default]
        for source in self.sources:
            text = ATTRIBUTE.sub("", read(source))
            for include in reversed(list(INCLUDE.finditer(text))):
                wanted = attribute(include[1], links.get(resolve(source, include[2])[0], []))
                text = text[: include.start()] + wanted + text[include.start() :]
            files[source] = text
        return files | self.pictures


def definitions_file(definitions: list[tuple[str, str]]) -> str:
    """Returns the README's definitions as Markdown, which cannot hold an include."""
    for label, url in definitions:
        if url.startswith("include_str!"):
            sys.exit(f"{README} cannot link to [{label}] in rustdoc; link to a page of the guide instead")
    return "".join(f"[{label}]: {url}\n" for label, url in definitions)


def attribute(bang: str, definitions: list[tuple[str, str, str]]) -> str:
    """Doc tests do not get the definitions, so they keep the line numbers of their page."""
    if not definitions:
        return ""
    lines = ["all(doc, not(doctest))", 'doc = ""']
    for condition, label, url in definitions:
        line = f"doc = {url}" if url.startswith("include_str!") else f'doc = "[{label}]: {url}"'
        lines.append(f"cfg_attr({condition}, {line})" if condition else line)
    return f"#{bang}[cfg_attr(\n" + "".join(f"    {line},\n" for line in lines) + '    doc = ""\n)]\n'


def is_current(path: Path, text: str) -> bool:
    """rustfmt breaks the lines of an attribute, so white space does not count."""
    return path.exists() and "".join(text.split()) == "".join(read(path).split())


def formatted(source: str) -> str:
    """Formats one source file. With the path of a lib.rs, rustfmt would rewrite all modules of the crate."""
    return subprocess.check_output(["rustfmt", "--edition=2024"], input=source, encoding="utf-8")


def main() -> None:
    if sys.argv[1:] not in (["write"], ["check"]):
        sys.exit(__doc__)
    os.chdir(Path(__file__).resolve().parent.parent)
    changed = {path: text for path, text in Manual().files().items() if not is_current(path, text)}
    if changed and sys.argv[1] == "check":
        sys.exit(f"run `python3 .ci/links.py write` for the links of: {', '.join(map(str, changed))}")
    for path, text in changed.items():
        path.write_text(formatted(text) if path.suffix == ".rs" else text, encoding="utf-8")


if __name__ == "__main__":
    main()
