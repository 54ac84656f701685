# All steps are in .ci/release, which also runs on a developer's machine, without publishing.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      # Building the image needs mount namespaces, and so the privileges.
      image: python:3.15-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: |
          apt-get update -q
          apt-get install -q -y buildah gh mmdebstrap
          micromamba create -q -y -p "$RUNNER_TEMP/helm" -c conda-forge kubernetes-helm
          echo "$RUNNER_TEMP/helm/bin" >> "$GITHUB_PATH"
      - run: .ci/release --publish "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          STORAGE_DRIVER: vfs  # overlay does not work on the container's own overlay file system
