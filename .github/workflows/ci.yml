# Runs the steps of .ci/run in parallel jobs.
name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  check:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: lint, steps: format docs modules workflows reference protobuf vet staticcheck}
          - {name: test, steps: test}
          - {name: race, steps: race}
          - {name: e2e, steps: sdk elixir e2e latency}
          - {name: compatibility, steps: compatible released install upgrade}
          - {name: chart, steps: chart}
          - {name: browser, steps: browser}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # released commits are built from the history
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.name }}
      - run: .ci/run
        env:
          STEPS: ${{ matrix.steps }}
          SPEX_CI_LOGS: ${{ runner.temp }}/logs
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.name }}
          path: |
            ${{ runner.temp }}/logs
            !${{ runner.temp }}/logs/*/work
