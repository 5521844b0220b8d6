# What there is to do here. The work is in scripts/, so that it can be run without make as well.

.DEFAULT_GOAL := help
.PHONY: help demo payments crashes check lua test test-docs test-failovers test-once test-simulator test-suites trials long released providers python rollout semver prove fuzz bench results alerts renewals chaos splits doc fmt lint package other-systems

# With it, `cd` prints the folder into the output of scripts.
unexport CDPATH

# Where cargo puts what it builds. Its configuration may name another folder, and scripts read only the variable.
CONFIGURED := $(shell cargo metadata --no-deps --format-version 1 2>/dev/null | sed -nE 's/.*"target_directory":"([^"]*)".*/\1/p')
ifneq ($(or $(CONFIGURED),$(CURDIR)/target),$(CURDIR)/target)
export CARGO_TARGET_DIR := $(CONFIGURED)
endif
TARGET := $(or $(CARGO_TARGET_DIR),target)

# `$(WITH) TOOL... -- COMMAND` runs a command with servers and tools. Missing ones are unpacked into target/tools.
WITH := exec scripts/with-tools

help: ## Show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

demo: ## Should you switch from plain Redis? What you gain, pay and must do, in under two minutes
	@test -x "$(TARGET)/demo/loadgen" || echo "==> building loadgen, once: about four minutes on two cores. The demo then takes under two minutes."
	@cargo build --profile demo --locked -p loadgen --no-default-features
	@$(WITH) --optional redis -- "$(TARGET)/demo/loadgen" demo

check: ## Run what a change to the client needs: its tests, and the simulator's seeds; TOPIC=NAME runs only the tests in NAME.rs
	@$(WITH) redis redis-cli -- scripts/test $@ "$(TOPIC)"

lua: ## Write deploy/leasehold.lua after an edit of the function library
	@cargo run --locked --quiet -p leasehold-proto --example write_library -- deploy/leasehold.lua

test: ## Test the client, loadgen, the command and the README's steps; needs only Redis
	@$(WITH) redis redis-cli -- scripts/test $@

test-docs: ## Run the commands of the manual, the examples, and the tests of the alert rules
	@$(WITH) redis redis-cli prometheus procps -- scripts/test $@

test-failovers: ## Test the client on Redis Cluster, Sentinel and replicas
	@$(WITH) redis redis-cli -- scripts/test $@

test-once: ## Test `once` on SQLite, PostgreSQL and PgBouncer; needs Rust 1.94
	@$(WITH) redis postgresql pgbouncer prometheus -- scripts/test $@

test-simulator: ## Run the simulator's seeds, saved plans and mutations, and the model; needs no server
	@exec scripts/test $@

test-suites: ## Check that every test belongs to one of these targets; needs cargo-nextest
	@exec scripts/test $@

trials: test-simulator ## Run the longer tests: simulator, loadgen under each fault, splits, payments, the data of released versions
	@$(WITH) all -- scripts/test $@

long: ## Run the tests that take longer: hours of outage, millions of rows
	@$(WITH) all -- scripts/test $@

released: ## Build and run the programs that were written for the last release, with today's crates
	@$(WITH) all -- scripts/released

providers: ## Use TLS in a service outside the workspace that has rustls's other provider, and in one with both
	@$(WITH) redis -- scripts/tls-providers

python: ## Build the Python package's wheel, and run pytest on real servers, ruff and mypy; needs Python 3.10 and openssl
	@$(WITH) redis -- scripts/python

rollout: ## Replace running instances of the last release by this one, and back again; needs git history
	@old="$$(scripts/released restore)" && new="$$(scripts/released build)" && \
		$(WITH) redis postgresql -- cargo run --locked --quiet -p leasehold-released -- rollout "$$old" "$$new"

semver: ## Find what the interface lost since the last release; needs `cargo install cargo-semver-checks`
	@exec scripts/semver

prove: ## The model in full, every negative control, ten minutes of fresh seeds in virtual time (results/example-prove)
	@cargo build --release --locked -p loadgen && exec scripts/prove "$(TARGET)/release/loadgen"

# How long `make fuzz` searches for each target, in seconds.
FUZZ_TIME ?= 60

fuzz: ## Search for inputs that break what reads them, FUZZ_TIME (60) seconds a target; needs a C++ compiler
	@FUZZ_TIME="$(FUZZ_TIME)" exec scripts/fuzz

bench: ## Measure, side by side with the peers, and write a table of each into results/ (20 minutes)
	@$(WITH) redis postgresql etcd -- scripts/bench

results: ## Record the figures of results/README.md again (about an hour on a quiet machine); run `make python` first
	@cargo build --release --locked -p loadgen -p leasehold-cli
	@cargo build --release --locked -p leasehold-payments
	@$(WITH) redis postgresql etcd -- scripts/results "$(TARGET)/release"

# How many payments `make payments` makes.
PAYMENTS ?= 10000

payments: ## Pay PAYMENTS (10000) orders while processes, Redis and PostgreSQL are killed and stopped; every one must count once
	@cargo build --release --locked -p leasehold-payments
	@$(WITH) redis postgresql -- "$(TARGET)/release/payments" run --payments "$(PAYMENTS)"

crashes: ## End and stop a paying process at each of its steps, then break six rules, each of which must be found
	@cargo build --release --locked -p leasehold-payments
	@$(WITH) redis postgresql -- "$(TARGET)/release/payments" points

alerts: ## Cause 10 of the 18 alerts on a real Prometheus, each by its fault, in two minutes after a release build
	@cargo build --release --locked -p leasehold-payments
	@$(WITH) redis prometheus -- "$(TARGET)/release/payments" alerts

# How long `make chaos` goes on.
CHAOS_TIME ?= 5m

chaos: ## Real servers under kill, stop, amnesia and a lossy network, judged, for CHAOS_TIME (5m)
	@cargo build --release --locked -p loadgen
	@$(WITH) redis -- "$(TARGET)/release/loadgen" run --scenario chaos --duration "$(CHAOS_TIME)"

# What `make splits` plays: see verify/splits/src/main.rs.
SERVERS ?= cluster sentinel stable
CLIENTS ?= this
ROUNDS ?= 12

splits: ## Split and fail over a real cluster, Sentinels and stable addresses, judged, for ROUNDS (12) faults each
	@export SERVERS="$(SERVERS)" CLIENTS="$(CLIENTS)"; $(WITH) redis -- scripts/splits --rounds "$(ROUNDS)" $(if $(SEED),--seed "$(SEED)")

renewals: ## Hold 100,000 leases with one client for two minutes, and measure (results in results/renewals-*)
	@$(WITH) redis -- cargo bench --locked -p leasehold-bench --bench renewals

doc: ## Build the documentation, with warnings as errors
	@RUSTDOCFLAGS=-Dwarnings cargo doc --locked --no-deps --workspace

fmt: ## Format the code
	@cargo fmt --all

lint: ## Run the linters, with warnings as errors; needs shellcheck and luacheck
	@cargo fmt --all --check
	@scripts/check-shell
	@scripts/check-lua
	@cargo clippy --locked --workspace --all-targets -- -D warnings
	@# Users build the crate without the features that other crates in this workspace enable.
	@cargo check --locked -p leasehold --lib

other-systems: ## Check that the crate compiles for Windows, and everything for macOS; needs micromamba, or rustup's two targets
	@exec scripts/other-systems

package: ## Pack the four crates for users, and build each from its .crate file; try the manual's install commands
	@exec scripts/package
	@exec scripts/check-install
