# The checks of `make scheduled`, which need builds of their own or take too long for each change.
name: scheduled

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  # This overrides rust-toolchain.toml, so that a new compiler cannot fail an unrelated change.
  RUSTUP_TOOLCHAIN: "1.100.1"
  # A test that cannot run fails the job.
  REQUIRE_ALL: "1"

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        target: [budgets, growth, fuzz, advisories]
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/prepare
        with:
          key: ${{ matrix.target }}
      - run: make ${{ matrix.target }}
      - name: Keep the inputs that have failed
        if: failure() && matrix.target == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: findings
          path: target/fuzz

  # Both tiers and the tests of xtask/scheduled.txt with new seeds, in the same container as the job `full` of test.yml.
  tests:
    runs-on: ubuntu-24.04
    container:
      image: rust:1-bookworm
      options: --privileged --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/prepare
      - uses: ./.github/actions/languages
      - run: make test-scheduled

  # The HAProxy sink with the newest HAProxy in Debian. The job `tests` has the oldest, which is that of this container.
  haproxy:
    runs-on: ubuntu-24.04
    container:
      image: rust:1-bookworm
      options: --privileged --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/prepare
      - uses: ./.github/actions/languages
      # The container comes without apt's lists, from which the mirror is taken.
      - run: apt-get update
      - run: make test-haproxy

  # The package on a booted Debian. The released package is built from the history.
  system:
    strategy:
      fail-fast: false
      matrix:
        debian: [11, 12, 13]
    runs-on: ubuntu-24.04
    container:
      image: rust:1-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/prepare
      - run: cargo xtask soak system --debian ${{ matrix.debian }}
