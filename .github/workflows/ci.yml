# Runs the merge gate, .ci/run, for each push and pull request. A run by hand can repeat a turn of its rotation.
name: ci

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_dispatch:
    inputs:
      turn:
        description: The turn of the rotation that an earlier run has printed.
        type: number

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    uses: ./.github/workflows/check.yml
    with:
      command: ${{ inputs.turn && format('TURN={0} .ci/run', inputs.turn) || '.ci/run' }}
      cache: run
