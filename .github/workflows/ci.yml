name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  stages:
    name: ${{ matrix.stages }}
    strategy:
      fail-fast: false
      matrix:
        stages:
          - lint vuln
          - build test
          - modules stores
          - compat
          - sim
          - race
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some checks read the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27.x"
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version: "26.x"
      - uses: mamba-org/setup-micromamba@v2 # .ci/run installs MinIO with it
        if: matrix.stages == 'modules stores'
      - name: Let strace attach to the members that the tests start
        run: sudo sysctl kernel.yama.ptrace_scope=0
      - name: Let Chromium make the user namespace of its sandbox
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run ${{ matrix.stages }}
      - name: Run the tests that mount, or make namespaces, with sudo
        if: matrix.stages == 'compat'
        run: make test-root
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: failures of ${{ matrix.stages }}
          if-no-files-found: ignore
          path: |
            bin/_artifacts
            bin/*.log
            **/testdata/fuzz

  readme:
    name: the README's commands on ${{ matrix.os }}
    strategy:
      fail-fast: false
      matrix:
        os: [windows-latest, macos-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27.x"
      - run: go run ./cmd/raftlock demo
      - run: go test ./...
        env:
          RAFTLOCK_FULL: "1"
