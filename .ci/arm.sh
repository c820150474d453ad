#!/usr/bin/env bash
# Runs the unit tests and the core suites for Linux on Arm under qemu. Arguments choose other tests, such as
# `--test stack`. On Debian, it needs:
#
#     apt-get install --no-install-recommends qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross
#     rustup target add aarch64-unknown-linux-gnu
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/exact.sh

export CC_aarch64_unknown_linux_gnu=aarch64-linux-gnu-gcc
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER='qemu-aarch64 -L /usr/aarch64-linux-gnu'
# No test starts a process here, so the tests of file locks need no process of their own.
export MAINSTAY_OWN_PROCESS=1

[ $# -gt 0 ] || set -- --lib --test={timeout,retry,breaker,bulkhead,idempotency,trace,coordination}

skipped=(
    # These take too long under emulation.
    simulator
    search_tests
    random_tests
    # These start their own program again, which the host's kernel cannot run.
    http_warning::
    missing_permission_fails_at_once
    missing_thread_is_an_error
    next_process_leads_at_once_after_a_kill
    relative_folder_ignores_a_later_change_of_directory
    relative_folder_works_below_a_private_folder
    two_services_log_one_trace_id
)
cargo test --locked --no-fail-fast --target aarch64-unknown-linux-gnu "$@" -- "${skipped[@]/#/--skip=}"
