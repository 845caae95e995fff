name: Set up
description: Installs what .ci/run cannot install itself, and restores the caches.
inputs:
  cache:
    description: The name of the job's cache.
    required: true
  old-python:
    description: Whether to install Python 2.7 and 3.6, which Riak's Python client needs.
    required: true
runs:
  using: composite
  steps:
    - run: git config --global --add safe.directory "$PWD"
      shell: bash
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: actions/setup-python@v5
      with:
        python-version: "3.15"
    - uses: actions/setup-go@v5
      with:
        go-version: "1.27"
    - uses: actions/setup-java@v4
      with:
        distribution: temurin
        java-version: 25
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
    - uses: actions/cache@v4
      with:
        path: |
          /usr/local/cargo/registry
          /root/.m2
          target/debug
        key: ${{ inputs.cache }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
    - if: inputs.old-python == 'true'
      id: python
      uses: actions/cache@v4
      with:
        path: ~/.pyenv
        key: python-bookworm-2.7.18-3.6.15
    - if: inputs.old-python == 'true' && steps.python.outputs.cache-hit != 'true'
      run: |
        git clone --depth 1 https://github.com/pyenv/pyenv.git ~/.pyenv
        ~/.pyenv/bin/pyenv install 2.7.18 3.6.15
      shell: bash
