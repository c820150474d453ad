"""Reads `cargo metadata`, and prints cargo's flags for each set of features to compile, one set per line.

    features.py usual   none, and the default
    features.py pairs   each feature, and each smallest set that turns on an item of `src`

An item that lacks another item in some build also lacks it in the smallest build that has the first item.
"""

import itertools
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path

# The sets of features that each fulfil a condition.
Sets = set[frozenset[str]]
ALWAYS: Sets = {frozenset()}
# Conditions that no build of the library has.
NEVER = {"test", "doc", "doctest", "docsrs"}

packages = json.load(sys.stdin)["packages"]
package = next(package for package in packages if package["name"] == "mainstay")
features: dict[str, list[str]] = package["features"]


def brought_by(name: str) -> set[str]:
    """Returns a feature and all features that it turns on."""
    return {name}.union(*(brought_by(other) for other in features[name] if other in features))


def together(*conditions: Sets) -> Sets:
    return {frozenset[str]().union(*sets) for sets in itertools.product(*conditions)}


def read_condition(tokens: Iterator[str], word: str) -> Sets:
    """Reads the condition that starts with `word`. A negation needs no feature."""
    if word in ("all(", "any(", "not("):
        parts = [read_condition(tokens, first) for first in iter(lambda: next(tokens), ")")]
        return {"all(": together(*parts), "any(": Sets().union(*parts), "not(": ALWAYS}[word]
    if word.startswith("feature"):
        return {frozenset(brought_by(word.split('"')[1]))}
    return set() if word in NEVER else ALWAYS


def conditions_in(file: Path, of_file: Sets) -> Iterator[Sets]:
    """Yields the whole condition of each item that has a `cfg`, in a file and in its modules."""
    folder = file.parent if file.stem in ("lib", "mod") else file.with_suffix("")
    lines = file.read_text().splitlines()
    # The indentation and the condition of each item around the current line.
    around = [(-1, of_file)]
    for number, line in enumerate(lines):
        text, indent = line.strip(), len(line) - len(line.lstrip())
        if start := re.match(r'#\[cfg(_attr)?\(|(?=feature = ".*=> \{)', text):
            rest = " ".join(lines[number : number + 12]).strip()[start.end() :]
            tokens = iter(re.findall(r'\w+ = "[^"]*"|\w+\(?|\)', rest))
            condition = together(around[-1][1], read_condition(tokens, next(tokens)))
            yield condition
            if not start[1]:
                around.append((indent, condition))
            continue
        if (module := re.match(r"(pub\S* )?mod (\w+);", text)) and around[-1][1]:
            # The last place is for a module with a `path`.
            places = folder / f"{module[2]}.rs", folder / module[2] / "mod.rs", file.with_stem(module[2])
            yield from conditions_in(next(filter(Path.exists, places)), around[-1][1])
        if text.endswith((";", "}")) and not text.startswith("//"):
            around = [item for item in around if item[0] < indent]


if missing := set(features) - brought_by("full"):
    sys.exit(f"the feature `full` must also contain {', '.join(sorted(missing))}")

if sys.argv[1] == "pairs":
    found = {frozenset(brought_by(name)) for name in features}.union(*conditions_in(Path("src/lib.rs"), ALWAYS))
    # Cargo adds the features that these bring.
    roots = ({it for it in names if not any(it in brought_by(other) for other in names - {it})} for names in found)
    sets = sorted(",".join(sorted(names)) for names in roots)
else:
    sets = ["", "default"]
for chosen in sets:
    print(f"--no-default-features --features={chosen}")
