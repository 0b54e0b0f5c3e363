name: test
on:
  pull_request:
  # Pull requests can use the cache of this branch.
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests fetch Debian's packages, and some need network namespaces.
    container:
      image: rust:1.100.1-bookworm
      options: --init --privileged
    timeout-minutes: 150
    env:
      CARGO_INCREMENTAL: 0
    steps:
      - run: |
          apt-get update
          apt-get install --yes --no-install-recommends cmake iproute2 maven procps python3-dev python3-venv zstd
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - uses: actions/setup-go@v6
        with: { go-version: "1.27", cache: false }
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/cache@v5
        with:
          key: test-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
          path: |
            /usr/local/cargo/registry
            target
      - run: make test
