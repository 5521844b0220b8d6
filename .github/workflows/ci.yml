name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  all:
    name: every check
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          # `make released` takes the examples of the last release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - run: rustup toolchain install stable --profile minimal --component clippy,rustfmt && rustup default stable
      # For `make other-systems`. .ci/run installs the system's packages that it lacks.
      - run: rustup target add x86_64-pc-windows-msvc aarch64-apple-darwin
      # Some tests start containers as an ordinary user, which Ubuntu forbids by default.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run

  dependencies:
    name: licences, sources and advisories of dependencies
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: cargo install --locked cargo-deny
      - run: cargo deny check

  portable:
    name: the client and the command on ${{ matrix.os }}, Rust ${{ matrix.rust }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-24.04, rust: "1.88" }
          - { os: macos-latest, rust: stable }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    env:
      RUSTUP_TOOLCHAIN: ${{ matrix.rust }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo build --locked -p leasehold -p leasehold-cli --all-features
      - run: cargo check --locked --workspace --all-targets
        if: matrix.rust == 'stable'
      - run: cargo test --locked -p leasehold-proto
      - run: scripts/with-tools redis -- cargo test --locked -p leasehold-cli --test run exclusion

  wheels:
    name: the Python wheel on ${{ matrix.os }} (${{ matrix.libc }})
    strategy:
      fail-fast: false
      matrix:
        include:
          - { os: ubuntu-24.04, libc: "2_28" }
          - { os: ubuntu-24.04, libc: musllinux_1_2, target: x86_64-unknown-linux-musl }
          - { os: ubuntu-24.04-arm, libc: "2_28" }
          - { os: ubuntu-24.04-arm, libc: musllinux_1_2, target: aarch64-unknown-linux-musl }
          - { os: macos-latest, libc: auto, target: universal2-apple-darwin }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: PyO3/maturin-action@v1
        with:
          working-directory: python
          manylinux: ${{ matrix.libc }}
          target: ${{ matrix.target }}
          args: --release --out dist
      - uses: actions/upload-artifact@v6
        with:
          name: wheel-${{ matrix.os }}-${{ matrix.libc }}
          path: python/dist/*.whl
