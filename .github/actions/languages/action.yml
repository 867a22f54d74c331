name: languages
description: Installs micromamba, and with it the compilers and runtimes that the full tier and the linters need besides Rust.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with: { go-version: "1.27", cache: false }
    - uses: mamba-org/setup-micromamba@v2
      with: { init-shell: none }
    # The builds of conda-forge also run in Debian's container, unlike those of the runner's own tool cache.
    - run: |
        micromamba create --yes --quiet --override-channels --channel=conda-forge --prefix "$RUNNER_TEMP/languages" \
          gcc=16 gxx=16 maven nodejs=26 openjdk=25 pip python=3.15
        echo "$RUNNER_TEMP/languages/bin" >> "$GITHUB_PATH"
      shell: bash
