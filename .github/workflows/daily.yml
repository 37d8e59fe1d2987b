# Runs `make full`, with one job for each suite of tests/full/suites.toml.
name: Daily

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      matrix: ${{ steps.list.outputs.matrix }}
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - id: list
        run: |
          matrix=$(python3 -B tests/full/run.py --matrix)
          echo "matrix=$matrix" >>"$GITHUB_OUTPUT"

  suite:
    name: ${{ matrix.suite }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix: ${{ fromJSON(needs.list.outputs.matrix) }}
    container:
      image: rust:1.100-bookworm
      options: --init ${{ matrix.options }}
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
          # upgrade-test builds a release from its commit.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: make full SUITES=${{ matrix.suite }}
      - name: Show the output of the suite
        if: always()
        run: cat target/full/*.log
