"""Reads `cargo metadata`, and prints cargo's flags for each set of features to compile, one set per line.

    features.py usual   none, and the default
    features.py pairs   each feature, each pair, and the sets that meet in a `cfg`

The feature of an HTTP client only adds a module to `src/transport`, which no other feature changes. So these features
are paired only with each other. A pair in which one feature brings the other is the same build as that feature alone.
"""

import itertools
import json
import sys
from pathlib import Path

CLIENTS = {"hyper", "hyper-util", "reqwest", "reqwest-middleware", "tonic", "tonic-health"}
# Features that add items to a pattern.
ADDITIONS = ["http", "grpc,serde,metrics,tracing,test-util"]
# Features that collect the other layers, and the layers that they do not bring themselves.
COLLECTORS = ["stack", "status"]
COLLECTED = ["idempotency", "coordination", "tonic"]

packages = json.load(sys.stdin)["packages"]
package = next(package for package in packages if package["name"] == "mainstay")
features: dict[str, list[str]] = package["features"]


def brought_by(name: str) -> set[str]:
    """Returns a feature and all features that it turns on."""
    return {name}.union(*(brought_by(other) for other in features[name] if other in features))


every = set(features) - {"default", "full"}
if missing := every - brought_by("full"):
    sys.exit(f"the feature `full` must also contain {', '.join(sorted(missing))}")
if unknown := CLIENTS - every:
    sys.exit(f"CLIENTS in .ci/features.py has unknown features: {', '.join(sorted(unknown))}")

if sys.argv[1] == "pairs":
    sets = [
        f"{one},{other}"
        for group in (every - CLIENTS, CLIENTS)
        for one, other in itertools.combinations(sorted(group), 2)
        if one not in brought_by(other) and other not in brought_by(one)
    ]
    modules = {name for name in every if Path("src", name).is_dir()}
    patterns = sorted(modules - {"http", "grpc", *COLLECTORS})
    pairs = [*itertools.product(patterns, ADDITIONS), *itertools.product(COLLECTORS, COLLECTED)]
    sets += [*sorted(features), *(f"{one},{other}" for one, other in pairs)]
else:
    sets = ["", "default"]
for chosen in sets:
    print(f"--no-default-features --features={chosen}")
