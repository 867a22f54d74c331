name: prepare
description: Installs the workflow's version of Rust, and restores the libraries and tools that an earlier run of the same job has built.

inputs:
  key:
    description: Distinguishes the variants of one job.
    default: ""

runs:
  using: composite
  steps:
    - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component rustfmt,clippy --no-self-update
      shell: bash
    # Its key also contains the job, the compiler and Cargo.lock. It keeps only other projects' crates.
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.key }}
        # The cache of main serves all branches and tags, and each further one would push it out sooner.
        save-if: ${{ github.ref == 'refs/heads/main' }}
    # These are installed again when their pinned versions change.
    - uses: actions/cache@v4
      with:
        path: |
          target/tools
          target/linters
        key: tools-${{ github.job }}-${{ runner.arch }}-${{ hashFiles('xtask/tools/**', 'xtask/linters/**') }}
