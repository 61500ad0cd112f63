name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-latest
    strategy:
      matrix:
        debian: [12, 13]
    container:
      image: debian:${{ matrix.debian }}
    timeout-minutes: 60
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates make
      - uses: actions/checkout@v7
      - name: Check that the tag names the version of the sources
        run: |
          version=$(sed -n 's/^VERSION.*"\(.*\)"$/\1/p' aisexec/version.py)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag is $GITHUB_REF_NAME, but aisexec/version.py has $version. Tag this commit as v$version." >&2
            exit 1
          fi
      - run: make dist
      - uses: actions/upload-artifact@v7
        with:
          name: debian-${{ matrix.debian }}
          path: dist/
          if-no-files-found: error

  # Only this job may write to the repository, and it runs no code from a package index.
  attach:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: built
      # Only the sdist has the same name in both builds. A package names its Debian release, and a wheel its Python.
      - name: Collect the files under one list of checksums
        run: |
          mkdir release
          for build in built/*; do
            (cd "$build" && sha256sum --check SHA256SUMS)
            cp "$build"/aisexec* release/
          done
          cd release
          sha256sum aisexec* >SHA256SUMS
      - name: Attach the files to the release, and create it if it is missing
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null; then
            gh release upload --clobber "$GITHUB_REF_NAME" release/*
          else
            gh release create --verify-tag --notes "See CHANGES.md." "$GITHUB_REF_NAME" release/*
          fi
