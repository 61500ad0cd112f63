name: CI
on:
  push:
  pull_request:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        debian: [12, 13]
        shard: [base, 1, 2, 3, 4, 5, 6, 7, 8]
    container:
      image: debian:${{ matrix.debian }}
      # Test clusters need network namespaces, and room for their clients' rings.
      options: --privileged --shm-size=2g
    timeout-minutes: 40
    steps:
      - name: Install git, because the upgrade test builds an earlier release
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ matrix.shard }}
