name: ci

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

env:
  # The texts of the compile-fail tests are this compiler's.
  RUST: "1.95.0"

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The step `released` reads earlier commits.
          fetch-depth: 0
      - run: rustup toolchain install "$RUST" --profile minimal --component clippy,rustfmt && rustup default "$RUST"
      - run: .ci/run ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'all' || '' }}

  msrv:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.85 --profile minimal
      - run: sudo apt-get install -y protobuf-compiler libprotobuf-dev
      - run: cargo +1.85 check --locked --lib --all-features -p mainstay --package=mainstay-{etcd,opentelemetry,replication,saga}
      - run: cargo +1.85 check --locked --lib -p mainstay-postgres --features saga,replication,sqlx,deadpool-postgres-0_15
      - run: rustup toolchain install 1.94 --profile minimal
      - run: cargo +1.94 check --locked --lib --all-features -p mainstay-postgres -p mainstay-redis

  deny:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: EmbarkStudios/cargo-deny-action@v2

  # The one check that a branch has to wait for, whatever jobs there are.
  required:
    if: always()
    needs: [checks, msrv, deny]
    runs-on: ubuntu-24.04
    steps:
      - name: Every job succeeded
        env:
          FAILED: ${{ contains(needs.*.result, 'failure') || contains(needs.*.result, 'cancelled') || contains(needs.*.result, 'skipped') }}
        run: test "$FAILED" = false
