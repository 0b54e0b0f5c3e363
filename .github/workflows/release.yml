# Wheels that carry the binary, and the binary alone, for every tag. Only the job for Linux on x86-64 is tested: it runs what it
# built. Those for arm64 and macOS are untested.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:

jobs:
  wheel:
    name: ${{ matrix.name }}
    runs-on: ${{ matrix.machine }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: linux-x86_64, machine: ubuntu-22.04, tested: true }
          - { name: linux-arm64 (untested), machine: ubuntu-22.04-arm, tested: false }
          - { name: macos-arm64 (untested), machine: macos-14, tested: false }
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with: { python-version: "3.12" }
      - run: python -m pip install "maturin>=1.8,<2"
      - run: maturin build --profile dist --no-default-features --features spark --locked --out dist
      - if: matrix.tested
        run: |
          python -m venv fresh
          fresh/bin/pip install "$(ls dist/*.whl)[spark]"
          mkdir empty && cd empty && PATH="$PWD/../fresh/bin:$PATH" andiron run ../examples/hello.py
      - uses: actions/upload-artifact@v4
        with:
          name: wheel-${{ matrix.machine }}
          path: dist/*.whl
