# Compares the present code with the last release. Part of .ci/run.
# shellcheck shell=bash disable=SC2154 # .ci/run sets $scratch and $target

# The samples of stored data, and the migrations. The present tests read them, so they must stay as they were released.
samples=(
    '**/tests/**/samples/**'
    '**/tests/**/first_release.*'
    '**/tests/**/release-*.*'
    '**/tests/**/sample-1.sql'
    '**/tests/**/v1.txt'
    '**/tests/**/*_v1.txt'
    'stores/*/sql/**'
)

# Prints the commit of the last release, from its heading in the changelog.
last_release() {
    local commit
    commit=$(grep -m 1 -oP '^## \[.*, commit `\K[0-9a-f]+' CHANGELOG.md)
    git rev-parse --quiet --verify "$commit^{commit}" || {
        echo "the last release's commit '$commit' is missing: check CHANGELOG.md, or run \`git fetch --unshallow\`" >&2
        return 1
    }
}

# One comparison covers all releases, because each release has passed it against the previous release.
step_samples() {
    local commit
    need git git ca-certificates
    commit=$(last_release)
    git --no-pager diff --exit-code --no-renames --diff-filter=MD "$commit" -- "${samples[@]/#/:(glob)}" || {
        echo 'a released sample or migration was changed: restore it, and add a new file for a new format'
        return 1
    }
}

# Tries the README, the guide and the examples of the last release with the present crate.
step_last-release() {
    local commit path chapters pages=$target/pages
    need git git ca-certificates
    commit=$(last_release)
    # `src/guide.rs` lists the pages. With the released list, a page that is gone is tested too.
    git archive --output="$scratch/last-release.tar" "$commit" README.md docs src/guide.rs src/guide 'examples/*.rs'
    enter_copy last-release
    for path in examples/*; do
        [ -e "$path/Cargo.toml" ] || rm -r "$path"
    done
    tar x --touch --file "$scratch/last-release.tar"
    # These chapters have no doc tests, because their blocks compile only together.
    chapters=$(grep -oP 'not\(doctest\)\), doc = include_str!\("\.\./\Kdocs/guide/[^"]+' src/guide.rs)

    : >"$scratch/failures.txt"
    collect_failures '^test \K.*(?= \.\.\. FAILED$)' tested cargo test --locked --doc
    collect_failures '^error: could not compile `mainstay` \(\Kexample "[^"]+"' \
        cargo check --locked --quiet --keep-going --examples
    # shellcheck disable=SC2086 # one word for each chapter
    CARGO_TARGET_DIR=$pages collect_failures '^\S+(?=: cargo \w+ fails$)' python3 .ci/pages.py "$scratch/chapters" $chapters
    diff <(sed '/^#/d; /^$/d' .ci/last-release-failures.txt | sort) <(sort -u "$scratch/failures.txt") || {
        echo 'the failures differ from .ci/last-release-failures.txt: ">" is not listed, and "<" does not fail'
        return 1
    }
}

# collect_failures <pattern of a failed program's name> <command>...: fails if the command fails without such a name.
collect_failures() {
    local log=$scratch/last-release.log
    CARGO_TERM_COLOR=never "${@:2}" 2>&1 | tee "$log" || grep -oP "$1" "$log" >>"$scratch/failures.txt"
}
