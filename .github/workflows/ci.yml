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
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # .ci/run installs Debian's packages as root.
    container:
      image: rust:1.95-bookworm
      # As root, the tests make network namespaces and tun devices, and mount file systems. They fail where
      # that is forbidden. Do not move this job to a runner that outlives it.
      # --init collects the killed processes whose parents are gone.
      options: --privileged --init
      # A container's own /dev lacks the loop devices that are made after its start.
      volumes:
        - /dev:/dev
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # Debian 12 has Node.js 18, which is too old for the TypeScript package.
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      # Go, Helm and Kubernetes come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Own the checkout, or git refuses it
        run: chown -R root:root .
      - run: .ci/run --here

  # The README's commands, with the system's own bash 3.2.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    # Nobody has seen this job pass yet, so it holds up no release.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.95
      - run: cargo run --locked -- demo
      - name: Start three nodes, and kill their leader between two events
        run: |
          /bin/bash scripts/cluster start 3
          eval "$(/bin/bash scripts/cluster env)"
          aqueduct pub default first
          /bin/bash scripts/cluster kill leader
          aqueduct pub default second
          /bin/bash scripts/cluster wipe
      - run: /bin/bash scripts/test

  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-deny@0.19.0
      - run: cargo deny --workspace --locked check licenses sources
