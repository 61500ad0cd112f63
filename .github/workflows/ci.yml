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
    container:
      image: debian:${{ matrix.debian }}
      # Test clusters need network namespaces, and room for their clients' rings.
      options: --privileged --shm-size=2g
    # .ci/run may take 45 minutes, and the steps before it need time too.
    timeout-minutes: 55
    steps:
      - name: Install git, because the upgrade test builds an earlier release
        run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
