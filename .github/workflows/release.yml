# A tag such as v0.2.0 becomes a draft of a release, which a maintainer publishes. The tag also publishes the container
# image in the repository's packages, and the book on its GitHub Pages. For the book, set the source of Pages to
# "GitHub Actions", and let the tags v* deploy to the environment github-pages.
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

env:
  # This overrides rust-toolchain.toml, so that a new compiler cannot fail an unrelated change.
  RUSTUP_TOOLCHAIN: "1.100.1"
  # A test that cannot run fails the job.
  REQUIRE_ALL: "1"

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
      - name: Build the image from the archive's program, and try it
        env:
          IMAGE: rutter:${{ matrix.architecture }}
        run: |
          tar --extract --file target/release-files/rutter-*.tar.gz --strip-components=1 --directory "$RUNNER_TEMP"
          make image BINARY="$RUNNER_TEMP/rutter"
          docker run --rm "$IMAGE" version
          docker save --output target/image.tar "$IMAGE"
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.architecture }}
          path: target/image.tar
          if-no-files-found: error

  book:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make docs
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/docs/book

  draft:
    if: github.ref_type == 'tag'
    needs: [build, book]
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

  publish-image:
    needs: draft
    runs-on: ubuntu-24.04
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          pattern: image-*
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - name: Push both architectures under one name
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          for architecture in amd64 arm64; do
            docker load --input "image-$architecture/image.tar"
            docker tag "rutter:$architecture" "$image-$architecture"
            docker push "$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"

  publish-book:
    needs: draft
    runs-on: ubuntu-24.04
    environment: github-pages
    permissions:
      pages: write
      id-token: write
    steps:
      - uses: actions/deploy-pages@v4
