# The checks for every change. tests/setup.sh needs Debian 12, rustup and micromamba, and installs the rest.
name: CI

on:
  push:
    branches: ["**"]
  pull_request:
  # For a tag, packages.yml calls this workflow.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      # --init reaps the processes that tests kill. The rest lets the full-disk tests mount a tmpfs.
      options: --init --cap-add SYS_ADMIN --security-opt apparmor=unconfined
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          save-cache: ${{ github.ref_name == github.event.repository.default_branch }}
      - run: .ci/run
