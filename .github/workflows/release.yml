# docs/development/releases.md says how to make a release, and how to turn publishing on.
name: release
on:
  push:
    tags: ["v*"]
  # On a branch this builds and tries everything, and releases nothing.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  packages:
    strategy:
      fail-fast: false
      matrix:
        machine: [ubuntu-24.04, ubuntu-24.04-arm, macos-26]
    runs-on: ${{ matrix.machine }}
    # The package for macOS is untested. If it fails, the release continues without it.
    continue-on-error: ${{ startsWith(matrix.machine, 'macos') }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/setup-python@v6
        with: { python-version-file: .python-version }
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -Fx "version: ${GITHUB_REF_NAME#v}" deploy/helm/Chart.yaml
      - run: cargo xtask dist
      - run: python xtask/dist/try_package.py dist/*.whl
      - run: python xtask/dist/try_package.py dist/andiron-*-*.tar.gz
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.machine }}
          path: dist/andiron-*-*
      - if: matrix.machine == 'ubuntu-24.04'
        uses: actions/upload-artifact@v6
        with:
          name: sdist
          path: |
            dist/*
            !dist/andiron-*-*

  sdist:
    needs: packages
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v7
        with: { name: sdist, path: dist }
      - run: python3 xtask/dist/try_package.py dist/*.tar.gz

  images:
    needs: [packages, sdist]
    strategy:
      matrix:
        include:
          - { machine: ubuntu-24.04, architecture: amd64 }
          - { machine: ubuntu-24.04-arm, architecture: arm64 }
    runs-on: ${{ matrix.machine }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v7
        with: { name: "packages-${{ matrix.machine }}", path: dist }
      - name: Build both images from the archive, and try them
        run: |
          mkdir unpacked
          tar -xzf dist/*.tar.gz --strip-components=1 -C unpacked
          docker build --build-context build=unpacked --tag andiron .
          docker build --build-context build=unpacked --tag andiron:python --target python .
          docker run andiron andiron --version
          docker run andiron:python sh -ec 'andiron init; andiron run producer.py; andiron run pipeline.py --once' | grep -F 29.99
      - name: Push them
        if: github.ref_type == 'tag' && vars.IMAGE
        env:
          IMAGE: ${{ vars.IMAGE }}
          ARCHITECTURE: ${{ matrix.architecture }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          docker login --username "$REGISTRY_USER" --password-stdin "${IMAGE%%/*}" <<< "$REGISTRY_PASSWORD"
          docker tag andiron "$IMAGE:${GITHUB_REF_NAME#v}-$ARCHITECTURE"
          docker tag andiron:python "$IMAGE:${GITHUB_REF_NAME#v}-python-$ARCHITECTURE"
          docker push --all-tags "$IMAGE"

  release:
    if: github.ref_type == 'tag'
    needs: images
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with: { path: dist, merge-multiple: true }
      - run: sha256sum --check ./*.sha256
        working-directory: dist
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          # A release that is published may be immutable.
          gh release view "$GITHUB_REF_NAME" || gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md."
          gh release upload --clobber "$GITHUB_REF_NAME" dist/*
          gh release edit --draft=false --prerelease="$([[ $GITHUB_REF_NAME == *-* ]] && echo true || echo false)" "$GITHUB_REF_NAME"

  publish-wheels:
    if: vars.PUBLISH_TO_PYPI == 'true'
    needs: release
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with: { path: dist, merge-multiple: true }
      - run: rm dist/*.sha256 dist/andiron-*-*.tar.gz
      - uses: pypa/gh-action-pypi-publish@release/v1

  publish-images:
    if: vars.IMAGE
    needs: release
    runs-on: ubuntu-24.04
    steps:
      - name: Give both architectures one tag
        env:
          IMAGE: ${{ vars.IMAGE }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          docker login --username "$REGISTRY_USER" --password-stdin "${IMAGE%%/*}" <<< "$REGISTRY_PASSWORD"
          for name in "$IMAGE:${GITHUB_REF_NAME#v}"{,-python}; do
            docker buildx imagetools create --tag "$name" "$name-amd64" "$name-arm64"
          done
