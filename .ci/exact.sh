# Turns on the tests' exact checks if the compiler is CI's. Source it in the root of the repository.
# shellcheck shell=bash

if [[ $("${RUSTC:-rustc}" --version) == "rustc $(<.ci/rust-version) "* ]]; then
    export MAINSTAY_EXACT=1
else
    unset MAINSTAY_EXACT
    echo "The exact checks are off, because rustc is not CI's version, $(<.ci/rust-version)."
fi
