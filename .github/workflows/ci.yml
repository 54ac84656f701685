# All checks are in .ci/run, which also runs on a developer's machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        stage: [lint, types, docs, package, simulator, tests, slow]
    container:
      # .ci/run installs Debian's packages. Some tests create network namespaces, which needs the privileges.
      image: python:3.15-trixie
      options: --init --privileged --shm-size=2g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-java@v6
        with: {distribution: temurin, java-version: "25"}
      - uses: stCarolas/setup-maven@v5.1
        with: {maven-version: "3.10.3"}
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", cache: false}
      - uses: actions/setup-node@v7
        with: {node-version: "26"}
      - run: .ci/run ${{ matrix.stage }}
