name: CI
on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]
  schedule:
    - cron: "0 3 * * *"
  workflow_dispatch:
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
      image: rust:1.100-bookworm
      # Some tests create namespaces and mount small disks in them.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.lane }}
          old-python: ${{ matrix.lane == 'suites' || matrix.lane == 'clusters' }}
      - run: .ci/run ${{ matrix.lane }}
      - if: matrix.lane == 'lint'
        run: .ci/run advisories

  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    runs-on: ubuntu-latest
    timeout-minutes: 165
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade and downgrade tests build earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          cache: nightly
          old-python: true
      # Some steps install MinIO and Valkey from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run nightly

  packages:
    if: github.ref_type == 'tag'
    needs: [lane, nightly]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container: rust:1.100-bookworm
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - name: Check that the tag matches the crate's version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: apt-get update && apt-get install -y --no-install-recommends gh jq xz-utils
      - run: rustup component add llvm-tools
      - name: Build the packages
        run: DEBFULLNAME=$(git log -1 --format=%an) DEBEMAIL=$(git log -1 --format=%ae) deploy/release.sh
      - name: Attach the packages to the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release view "$GITHUB_REF_NAME" ||
            gh release create "$GITHUB_REF_NAME" --title "Ombak ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md."
          gh release upload --clobber "$GITHUB_REF_NAME" target/artifacts/*
