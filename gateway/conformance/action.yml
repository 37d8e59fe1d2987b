name: Idempotency conformance
description: Tests an HTTP API from outside, and reports whether a retry with an Idempotency-Key is safe there
inputs:
  description:
    description: The file that describes the server, as TOML, YAML or JSON
    required: true
  level:
    description: "The level that the server must reach: repeat, retry, trust or standard"
    default: retry
  report:
    description: The directory for the reports
    default: conformance
runs:
  using: composite
  steps:
    # In this directory, rustup takes the toolchain that the repository names.
    - shell: bash
      working-directory: ${{ github.action_path }}
      run: cargo install --locked --debug --path .
    - shell: bash
      env:
        DESCRIPTION: ${{ inputs.description }}
        LEVEL: ${{ inputs.level }}
        REPORT: ${{ inputs.report }}
      run: |
        code=0
        oncegate-conformance --description "$DESCRIPTION" --level "$LEVEL" --report "$REPORT" || code=$?
        [ ! -f "$REPORT/report.md" ] || cat "$REPORT/report.md" >>"$GITHUB_STEP_SUMMARY"
        exit "$code"
