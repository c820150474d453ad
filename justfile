# Lists the recipes.
default:
    @just --list

# The checks that a change to one module can affect.
quick module="":
    .ci/run quick {{ module }}

# The checks of every change; or `all`, or single steps by name. .ci/README.md lists them.
ci *steps:
    .ci/run {{ steps }}

# Licences, advisories, duplicates; needs cargo-deny.
deny:
    cargo deny --workspace check
    cargo deny --manifest-path stores/kubernetes/Cargo.toml check

# One table: times of one thread and of two, instructions, locked operations, allocations and clock reads
# of a call, and the size of its future; of all cases, or of those named.
bench *text:
    .ci/counts.py --table {{ text }}

# The same without the times, which take some minutes.
instructions *text:
    .ci/counts.py --show {{ text }}

# Draws a figure of `docs/measurements/figures.md` by its name, or all: a CSV and an SVG each.
figures name="all":
    cargo run --release --locked --manifest-path benches/figures/Cargo.toml -- {{ name }}

# Fuzzes one target of `fuzz/` for so many seconds.
fuzz target seconds="60":
    MAINSTAY_FUZZ={{ target }} MAINSTAY_FUZZ_SECONDS={{ seconds }} .ci/run fuzz
