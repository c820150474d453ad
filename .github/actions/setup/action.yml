name: Set up Rust
description: Installs a toolchain, and restores the compiled dependencies of the job.

inputs:
  rust:
    description: The version. The texts of the compile-fail tests are those of the default.
    default: "1.95.0"
  cache:
    description: The name of the cache. Jobs that build the same dependencies may share one.
    required: true
  save:
    description: Whether the job may write the cache.
    default: "true"

runs:
  using: composite
  steps:
    - shell: bash
      env:
        RUST: ${{ inputs.rust }}
      run: |
        rustup toolchain install "$RUST" --profile minimal --component clippy,rustfmt
        rustup default "$RUST"
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        # Pull requests read the caches of main. Their own would push those out.
        save-if: ${{ inputs.save == 'true' && github.ref == 'refs/heads/main' }}
