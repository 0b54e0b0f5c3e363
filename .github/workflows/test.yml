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
      volumes:
        - /usr:/runner/usr
    timeout-minutes: 150
    env:
      CARGO_INCREMENTAL: 0
    steps:
      # `make test` needs about 20 GB, and a hosted runner guarantees 14 GB.
      - name: Remove the runner's tools for Android, Haskell and .NET
        run: |
          rm -rf /runner/usr/local/lib/android /runner/usr/local/.ghcup /runner/usr/share/dotnet
          df -h .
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
      - id: cache
        uses: actions/cache/restore@v5
        with:
          key: test-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
          path: |
            /usr/local/cargo/registry
            target
      - run: make test
      # These folders have 9 GB before compression, and a repository's caches hold 10 GB. The caches of pull requests would evict main's cache.
      - if: github.event_name == 'push' && steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v5
        with:
          key: ${{ steps.cache.outputs.cache-primary-key }}
          path: |
            /usr/local/cargo/registry
            target
