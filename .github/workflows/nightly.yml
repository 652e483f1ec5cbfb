name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # make upgrade and make compare build older commits
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27.x"
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version: "26.x"
      - name: Let strace attach to the members that the tests start
        run: sudo sysctl kernel.yama.ptrace_scope=0
      - name: Let Chromium make the user namespace of its sandbox
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - uses: mamba-org/setup-micromamba@v2
      - run: scripts/install-minio.sh >>"$GITHUB_PATH"
      - run: .ci/run tools
      - run: make slow-checks
      - run: make nightly
        if: ${{ !cancelled() }}
      - name: Run the tests that mount, or make namespaces, with sudo
        run: make test-root
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: failures
          if-no-files-found: ignore
          path: |
            bin/_artifacts
            bin/*.log
            **/testdata/fuzz

  newest-grpc:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27.x"
      - run: make newest-grpc
