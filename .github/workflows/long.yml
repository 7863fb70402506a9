# Runs .ci/long each night, with each part on a machine of its own.
name: long

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: echo "names=$(.ci/long --list | jq --raw-input . | jq --slurp --compact-output .)" >>"$GITHUB_OUTPUT"

  part:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.parts.outputs.names) }}
    uses: ./.github/workflows/check.yml
    with:
      command: .ci/long ${{ matrix.name }}
      cache: long
      # This part leaves the compiled dependencies and Apache Kafka's jars, which most others need.
      saves: ${{ matrix.name == 'clusters' }}
