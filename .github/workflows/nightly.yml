name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The whole of scripts/nightly would exceed the six hours that a job may take.
  part:
    name: ${{ matrix.parts }} ${{ matrix.batch }}
    strategy:
      fail-fast: false
      matrix:
        parts: [seeds]
        batch: [0, 1, 2, 3, 4]
        include:
          - parts: demos slow-tests
          - parts: properties
          - parts: fuzz
          - parts: scenarios
          - parts: endurance upgrade
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # ci.yml gives the reasons for this container and for the next steps.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
      volumes:
        - /dev:/dev
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The upgrade begins at an earlier commit.
          fetch-depth: 0
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: chown -R root:root .
      - run: .ci/install build && .ci/install tests
      - run: scripts/nightly ${{ matrix.parts }}
        env:
          AQUEDUCT_REQUIRE_OPENSSL: 1
          AQUEDUCT_REQUIRE_TOOLS: 1
          SEEDS: 2000
          BATCH: ${{ matrix.batch }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: nightly-${{ strategy.job-index }}
          path: |
            target/nightly
            target/fuzz/*/crash-*
            target/fuzz/*/oom-*
            target/fuzz/*/timeout-*
          retention-days: 14
