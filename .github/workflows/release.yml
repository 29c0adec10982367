# docs/reference/releases.md describes the steps of a release, and the repository's variables.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release-${{ github.ref }}

env:
  REGISTRY: ${{ vars.REGISTRY }}
  MAINTAINER: ${{ vars.MAINTAINER }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make check-tag TAG="$GITHUB_REF_NAME"

  linux:
    needs: check
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    container:
      # A later Debian would make the binary require a later C library.
      image: rust:1.95.0-slim-bookworm
      options: --init
    steps:
      - name: Install Git, Make, Skopeo and GitHub's command line
        run: |
          apt-get update
          apt-get install -y --no-install-recommends git make skopeo gh
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v6
        with:
          # The upgrade test finds the previous release in the history.
          fetch-depth: 0
          persist-credentials: false
      - run: make release DIST=dist
      - run: make test-release DIST=dist
        env:
          GH_TOKEN: ${{ github.token }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: dist
          if-no-files-found: error
          compression-level: 0

  macos:
    needs: check
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: make release DIST=dist
      - run: make test-release DIST=dist
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: dist
          if-no-files-found: error
          compression-level: 0

  publish:
    needs: [linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: dist
      - run: make publish TAG="$GITHUB_REF_NAME" DIST="dist/*"
        env:
          GH_TOKEN: ${{ github.token }}
          # GitHub's own registry accepts the workflow's token.
          REGISTRY_USERNAME: ${{ vars.REGISTRY_USERNAME || github.actor }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
