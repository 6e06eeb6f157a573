name: verify

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "0 3 * * 1"

permissions:
  contents: read

concurrency:
  # The event is part of the group, so that a push does not cancel the weekly run.
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  verify:
    runs-on: ubuntu-latest
    # As root on Debian, scripts/verify installs the servers and tools that it needs.
    container:
      image: rust:1.95-bookworm
      # Test servers keep their data in /dev/shm. Docker's default of 64 MiB is too little for one etcd.
      # strace attaches to an etcd server to make its disk hang.
      options: --shm-size=4g --cap-add=SYS_PTRACE
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # scripts/released builds the programs of earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: scripts/verify --no-skip
        env:
          # Nothing is compiled twice, so incremental compilation would only cost time.
          CARGO_INCREMENTAL: 0
      - if: github.event_name == 'schedule'
        run: >-
          scripts/verify all-cases each-feature minimum-rust-tests counts slow shuttle etcd-faults upgrade
          mutants platforms install no-ring prometheus load-balancer outage answers fuzz-long advisories
      - if: ${{ github.event_name == 'schedule' && !cancelled() }}
        run: scripts/new-seeds
      # This step has its own result, because one of its tests always fails (CONTRIBUTING.md).
      - if: ${{ github.event_name == 'schedule' && !cancelled() }}
        run: scripts/verify released
