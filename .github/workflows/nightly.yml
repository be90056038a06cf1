# Runs the parts of .ci/full in parallel jobs, all with one new seed.
name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  full:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        part:
          - full-test
          - full-life
          - full-race
          - full-race-slow
          - fuzz
          - release
          - vulnerabilities
          - full-e2e
          - full-elixir
          - full-failpoints
          - full-upgrade
          - postgres
          - full-postgres
          - full-outbox
          - full-race-relay
          - full-browser
          - kubernetes
          - full-chaos
          - full-broken
          - full-latency
          - budgets
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # released commits are built from the history
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.part }}
      - run: SPEX_TEST_SEED=$((GITHUB_RUN_ID % 1000000000 + 2)) .ci/full "$PART"
        env:
          PART: ${{ matrix.part }}
          FUZZTIME: 500000x
          SPEX_CI_LOGS: ${{ runner.temp }}/logs
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.part }}
          path: |
            ${{ runner.temp }}/logs
            !${{ runner.temp }}/logs/*/work
