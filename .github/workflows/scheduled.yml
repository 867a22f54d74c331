# The checks of `make scheduled`, which need builds of their own.
name: scheduled

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        target: [budgets, growth, fuzz]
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
