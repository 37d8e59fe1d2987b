name: Prepare
description: Installs micromamba, and restores the compiled dependencies and the tools.

inputs:
  save-cache:
    description: Whether this job writes the cache. Only one does, because a repository has room for few copies.
    default: "false"

runs:
  using: composite
  steps:
    # The checkout belongs to the runner, and the container runs as root.
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        init-shell: none
    - uses: Swatinem/rust-cache@c19371144df3bb44fab255c43d04cbc2ab54d1c4 # v2.9.1
      with:
        shared-key: debug
        save-if: ${{ inputs.save-cache }}
    # After rust-cache, so that it saves before it: rust-cache deletes from target/ what it does not know.
    - if: inputs.save-cache == 'true'
      uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: target/tools/cargo-*
        key: tools-${{ hashFiles('tests/setup.sh', 'rust-toolchain.toml') }}
    - if: inputs.save-cache != 'true'
      uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: target/tools/cargo-*
        key: tools-${{ hashFiles('tests/setup.sh', 'rust-toolchain.toml') }}
