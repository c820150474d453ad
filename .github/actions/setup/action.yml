name: Set up Rust
description: Installs a toolchain, and restores the compiled dependencies of the job.

inputs:
  rust:
    description: The version. Without it, CI's compiler is installed, which .ci/rust-version names.
    default: ""
  components:
    description: The components of rustup, separated by commas.
    default: clippy,rustfmt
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
        COMPONENTS: ${{ inputs.components }}
      run: |
        RUST=${RUST:-$(<.ci/rust-version)}
        rustup toolchain install "$RUST" --profile minimal --component "$COMPONENTS"
        rustup default "$RUST"
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        # Pull requests read the caches of main. Their own would push those out.
        save-if: ${{ inputs.save == 'true' && github.ref == 'refs/heads/main' }}
