name: verify

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  verify:
    runs-on: ubuntu-latest
    # As root on Debian, scripts/verify installs the servers and tools that it needs.
    container: rust:1.95-bookworm
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        # The default checks, and the steps whose slowest parts run only if they are named.
        steps: ["", "tools features test etcd shuttle"]
    steps:
      - uses: actions/checkout@v4
        with:
          # scripts/released builds the programs of earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - run: scripts/verify ${{ matrix.steps }}

  minimum-rust:
    runs-on: ubuntu-latest
    # The `rust-version` of Cargo.toml.
    container: rust:1.89-bookworm
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install -y protobuf-compiler libprotobuf-dev
      - run: cargo check --locked --all-features -p deedbook -p deedbook-cli -p deedbook-etcd -p deedbook-postgres
      # The flags of scripts/rustc-wrapper depend on the compiler's LLVM.
      - run: cargo test --locked -p deedbook --test table
      - run: cargo tour
