# A tag such as v0.2.0 becomes a draft of a release, which a maintainer publishes.
#
# The weekly run stops before the draft. It shows that a release still builds, and fills the caches, because a tag can
# read only those of main.
name: release

on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "47 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # Each program is built on its own architecture, where it can run the load by which it is optimised.
  build:
    strategy:
      matrix:
        include:
          - architecture: amd64
            runner: ubuntu-24.04
          - architecture: arm64
            runner: ubuntu-24.04-arm
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make test
      - run: make release-${{ matrix.architecture }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.architecture }}
          path: target/release-files
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          path: built
      - name: Put the files of both architectures together
        run: |
          mkdir files
          cp built/amd64/rutter* files
          cp built/arm64/rutter* files
          sort --unique --key=2 built/*/SHA256SUMS > files/SHA256SUMS
          cd files
          sha256sum --check SHA256SUMS
      - name: Check that the tag is the version
        run: test -e "files/rutter-${GITHUB_REF_NAME#v}-components.tsv"
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes files/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
