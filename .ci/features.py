"""Reads `cargo metadata`, and prints the sets of features to compile, one per line: none, each, each pair.

The feature of an HTTP client only adds a module to `src/transport`, which no other feature changes. So these features
are paired only with each other. A pair in which one feature brings the other is the same build as that feature alone.
"""

import itertools
import json
import sys

CLIENTS = {"hyper", "hyper-util", "reqwest", "tonic"}

packages = json.load(sys.stdin)["packages"]
package = next(package for package in packages if package["name"] == "mainstay")
features = package["features"]


def brought_by(name: str) -> set[str]:
    """Returns a feature and all features that it turns on."""
    return {name}.union(*(brought_by(other) for other in features[name] if other in features))


every = set(features) - {"default", "full"}
if missing := every - brought_by("full"):
    sys.exit(f"the feature `full` must also contain {', '.join(sorted(missing))}")
if unknown := CLIENTS - every:
    sys.exit(f"CLIENTS in .ci/features.py has unknown features: {', '.join(sorted(unknown))}")

print()
for chosen in sorted(every):
    print(chosen)
for group in (every - CLIENTS, CLIENTS):
    for one, other in itertools.combinations(sorted(group), 2):
        if one not in brought_by(other) and other not in brought_by(one):
            print(f"{one},{other}")
