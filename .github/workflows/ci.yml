name: CI

on:
  push:
    branches: [main]
  pull_request:
  # These two add the long scenarios.
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    env:
      RMQ_LONG: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '1' || '' }}
    container:
      # .ci/run expects Debian and root. Some tests create network namespaces and boot systemd in them.
      image: node:20-bookworm
      options: --privileged --init --shm-size=1g
    steps:
      - uses: actions/checkout@v4
        with:
          # .ci/run builds the last release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install Java, Maven and Python
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends openjdk-17-jdk-headless maven python3-pip python3-venv
      - name: Install sudo, Rust and the servers of Kubernetes
        if: env.RMQ_LONG == '1'
        run: |
          apt-get install -y -qq --no-install-recommends sudo protobuf-compiler
          micromamba create -q -y -p /opt/long -c conda-forge rust kubernetes-server kubernetes-client
          echo /opt/long/bin >>"$GITHUB_PATH"
      - name: Trust the checkout, which another user owns
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
