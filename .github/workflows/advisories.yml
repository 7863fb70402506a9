# Fails when a security advisory appears for a dependency in Cargo.lock.
name: advisories

on:
  schedule:
    - cron: "43 5 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      # The newest version, because older ones cannot read new kinds of advisories.
      - run: cargo install --locked --debug cargo-deny
      - run: cargo deny --locked check advisories
