# The checks are in .ci/. This file only gives them what they need: Debian, root, the languages and micromamba.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      script:
        description: The script to run
        type: choice
        options: [.ci/run, .ci/long]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}-${{ github.event_name }}-${{ inputs.script }}
  cancel-in-progress: true

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      # The tests use io_uring, namespaces, FUSE, loop devices and runc. They need an init process to reap orphans.
      options: --privileged --init
    env:
      SCRIPT: ${{ inputs.script || (github.event_name == 'schedule' && '.ci/long') || '.ci/run' }}
      FRESH_SECONDS: "1200"
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - name: Install Maven
        env:
          VERSION: 3.10.3
          RELEASES: https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven
        run: |
          curl -fsS "$RELEASES/$VERSION/apache-maven-$VERSION-bin.tar.gz" | tar -xz -C /opt
          echo "/opt/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Cache the tools and the last release
        uses: actions/cache@v4
        with:
          path: ~/.cache/palisade-ci
          key: tools-${{ env.SCRIPT }}-${{ hashFiles('.ci/prepare', '.python-version', 'tests/upgrade/rust-driver.rs', 'net/**/requirements*.txt', 'site/requirements.txt') }}
      - name: Cache the Maven artifacts and Go modules
        uses: actions/cache@v4
        with:
          path: |
            ~/.m2/repository
            ~/go/pkg/mod/cache/download
          key: libraries-${{ env.SCRIPT }}-${{ hashFiles('**/pom.xml', '**/go.sum') }}
      - name: Cache the compiled dependencies
        uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/registry
            target
          key: rust-1.100-${{ env.SCRIPT }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: '"$SCRIPT"'
      - if: ${{ !cancelled() && env.SCRIPT == '.ci/long' }}
        run: .ci/long advisories
