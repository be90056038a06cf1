# Runs what is too slow for each change: fuzzing guided by coverage, and the whole rolling upgrade from each release.
name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: fuzz
      - run: .ci/run
        env:
          STEPS: fuzz
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-findings
          path: "**/testdata/fuzz/"
  upgrade:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # released commits are built from the history
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: upgrade
      - run: .ci/compatible upgrade
        env:
          SPEX_TEST_LONG: "1"
