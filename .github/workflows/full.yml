# Runs `python -m tests.full` every week, in shards, because it takes longer than a job may.
name: Full tests

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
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
      - run: .ci/run full
        env:
          SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}
