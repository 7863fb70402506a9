# Prepares a machine with the compilers that the scripts in .ci expect, and runs one of them as root.
name: check

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      cache:
        description: Commands with the same name share their downloads and compiled dependencies.
        type: string
        required: true
      saves:
        description: Whether this command writes that cache. GitHub has room for only a few of them.
        type: boolean
        default: true

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  check:
    name: ${{ inputs.command }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.100-bookworm
      # The tests make namespaces, control groups, mounts and loop devices.
      options: --privileged --cgroupns host --init --shm-size 2g
      # The container's own overlayfs does not tell what is in the page cache.
      volumes: [/tmp]
    env:
      CI_CACHE: /var/cache/ottla-ci
    steps:
      - uses: actions/checkout@v5
        with:
          # The suites `upgrade` and `helm` take the last release from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      - run: >-
          apt-get update && apt-get install --yes --no-install-recommends
          kcat sudo zstd
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # Debian's versions of these are too old.
      - run: |
          micromamba create --yes --quiet --prefix /opt/tools --channel conda-forge \
            "python=$(cat .python-version)" openjdk=25 maven cmake=4.4
          echo /opt/tools/bin >>"$GITHUB_PATH"
      - run: .ci/install-maven /opt >>"$GITHUB_PATH"
      - uses: actions/cache/restore@v5
        id: cache
        with:
          path: /var/cache/ottla-ci
          key: ${{ inputs.cache }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
          restore-keys: ${{ inputs.cache }}-
      - run: eval "$COMMAND"
        env:
          COMMAND: ${{ inputs.command }}
      # Also after a failure, or the next run would build everything again.
      - uses: actions/cache/save@v5
        if: ${{ !cancelled() && inputs.saves && steps.cache.outputs.cache-hit != 'true' }}
        with:
          path: /var/cache/ottla-ci
          key: ${{ steps.cache.outputs.cache-primary-key }}
