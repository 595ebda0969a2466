# For a tag such as v1.2.3, builds the packages and attaches them to a draft release. Nothing goes to a registry.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

defaults:
  run:
    # Named, because only then a pipeline fails with any of its commands.
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .github/release-notes "$GITHUB_REF_NAME" >notes.md
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md

  ci:
    needs: version
    uses: ./.github/workflows/ci.yml

  program:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The program needs a glibc as new as its builder's, and Debian 12 has an older one than the runner.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Own the checkout, or git refuses it
        run: chown -R root:root .
      - run: apt-get update && apt-get install -y --no-install-recommends jq
      - run: scripts/package --out dist
      - name: Install the Debian package, and check its version and commit
        run: |
          apt-get install -y ./dist/*.deb
          aqueduct --version | grep -Fx "aqueduct ${GITHUB_REF_NAME#v} ($(git rev-parse HEAD | cut -c1-12))"
      - uses: actions/upload-artifact@v7
        with:
          name: package-program
          path: dist/
          if-no-files-found: error

  image:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Build the image, start it, and save it
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build -f deploy/docker/Dockerfile --build-arg AQUEDUCT_COMMIT="$(git rev-parse HEAD)" -t "aqueduct:$version" .
          docker run --rm "aqueduct:$version" --version
          mkdir dist
          docker save "aqueduct:$version" | gzip -n >"dist/aqueduct-image-$version-$(uname -m).tar.gz"
      - uses: actions/upload-artifact@v7
        with:
          name: package-image
          path: dist/
          if-no-files-found: error

  clients:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - name: Build the wheel
        run: |
          python3 -m venv "$RUNNER_TEMP/venv"
          "$RUNNER_TEMP/venv/bin/pip" wheel --no-deps --wheel-dir dist ./sdk/python
      - name: Build the npm package
        working-directory: sdk/typescript
        run: |
          npm install --ignore-scripts --no-audit --no-fund
          npm pack --pack-destination ../../dist
      - uses: actions/upload-artifact@v7
        with:
          name: package-clients
          path: dist/
          if-no-files-found: error

  # The only job that may write. It runs no code of the repository or of its dependencies.
  draft:
    needs: [ci, program, image, clients]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: notes
      - uses: actions/download-artifact@v8
        with:
          pattern: package-*
          merge-multiple: true
          path: dist
      - name: List the checksums
        working-directory: dist
        run: sha256sum aqueduct* >SHA256SUMS
      - name: Make the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "${GITHUB_REF_NAME#v}" --notes-file notes.md
