name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

env:
  # This overrides rust-toolchain.toml, so that a new compiler cannot fail an unrelated change.
  RUSTUP_TOOLCHAIN: "1.100.1"
  # A test that cannot run fails the job.
  REQUIRE_ALL: "1"

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/prepare
      - uses: ./.github/actions/languages
      - run: make check
      - run: make docs

  quick:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/prepare
      - run: make test

  # The full tier needs Debian's packages, root for namespaces, the address ::1, and micromamba for the programs from conda-forge.
  full:
    runs-on: ubuntu-24.04
    container:
      image: rust:1-bookworm
      options: --privileged --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades build an earlier commit.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/prepare
      - uses: ./.github/actions/languages
      - run: make test-full
      - name: Keep the times of the tests
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: times
          path: target/nextest/full/times.tsv
