# The suites that are too slow for every change, and the check for newly published advisories.
name: Daily

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  make:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        target:
          - advisories
          - api-check
          - test
          - cases-aarch64
          - upgrade-test
          - neighbours
          - clients
          - recipes
          - receipts
          - events
          - events-test
          - events-mistakes
          - test-languages
          - bench-instructions
          - edge
          - growth
          - drill
          - misconfigure
          - postgres-failover
          - chaos
          - chaos-mistakes
          - console-test
          - deploy-check
          - openapi-trial
          - conformance-peers
          - fuzz
          - soak
        include:
          # gVisor needs to create namespaces.
          - target: neighbours
            options: --privileged
          - target: chaos
            arguments: SECONDS=600
          # On two slow cores, the build takes up to 50 minutes, and each 10,000 inputs up to 35 more.
          - target: fuzz
            arguments: N=10000
          - target: soak
            arguments: SECONDS=900
    container:
      image: rust:1.95-bookworm
      options: --init ${{ matrix.options }}
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
          # api-check and upgrade-test build releases from their commits.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: make ${{ matrix.target }} ${{ matrix.arguments }}
