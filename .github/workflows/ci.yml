name: CI
on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]
  # Advisories appear without a change here.
  schedule:
    - cron: "0 5 * * 1"
permissions:
  contents: read

jobs:
  lane:
    strategy:
      fail-fast: false
      matrix:
        lane: [lint, tests, suites, clusters]
    runs-on: ubuntu-latest
    timeout-minutes: 40
    container:
      image: rust:1.95-bookworm
      # Some tests make namespaces, and mount small disks in them.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - run: git config --global --add safe.directory "$PWD"
      - name: Install Python 2.7 and 3.6 for Riak's old clients
        if: matrix.lane == 'suites' || matrix.lane == 'clusters'
        run: |
          git clone --depth 1 https://github.com/pyenv/pyenv.git ~/.pyenv
          ~/.pyenv/bin/pyenv install 2.7.18 3.6.15
      - run: .ci/run ${{ matrix.lane }}
      - if: matrix.lane == 'lint'
        run: .ci/run advisories
