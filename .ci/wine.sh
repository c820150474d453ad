#!/usr/bin/env bash
# Runs `cargo test` for Windows under Wine. Arguments go to cargo, such as `--test breaker`. On Debian, it needs:
#
#     apt-get install --no-install-recommends wine wine64 gcc-mingw-w64-x86-64-win32
#     rustup target add x86_64-pc-windows-gnu
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/exact.sh

export WINEPREFIX=${CARGO_TARGET_DIR:-$PWD/target}/wine WINEDEBUG=-all
export CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER=/usr/lib/wine/wine64

# Wine 8 lacks this library, from which Rust's standard library gets random numbers.
library=$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll
mkdir -p "$WINEPREFIX"
[ -e "$WINEPREFIX/system.reg" ] || wineboot --init
[ -e "$library" ] || x86_64-w64-mingw32-gcc -shared -o "$library" -x c - <<'END'
unsigned char SystemFunction036(void *bytes, unsigned long length);
int ProcessPrng(void *bytes, unsigned long long length) { return SystemFunction036(bytes, length); }
END

# The skipped tests start cargo or rustc, which are not programs for Windows here.
cargo test --locked --no-fail-fast --target x86_64-pc-windows-gnu "$@" -- \
    --skip incorrect_stack_has_helpful_compiler_error --skip short_examples_print_their_documented_output
