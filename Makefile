# Kontiki. Two commands do everything: `make run` and `make test`.
#
# Needs: a Rust toolchain (rustup reads rust-toolchain.toml). What else is missing is installed by
# name with apt-get by scripts/prepare, which says so.

# Build products live outside of the clone, so that a second clone doesn't compile everything again.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/kontiki/target

# With RocksDB compiled once. One profile for everything, so that each crate is compiled once.
CARGO := scripts/cargo
RELEASE := --release --locked
KONTIKI := $(CARGO_TARGET_DIR)/release/kontiki
export KONTIKI_BIN := $(KONTIKI)

# Where `make run` and `make demo` keep their data.
DATA ?= data
NODES ?= 3

# What `make sim` runs: so many seeds, or new ones for so many MINUTES.
SEEDS ?= 300
PROFILE ?= swarm
MINUTES ?=
SIM := $(CARGO_TARGET_DIR)/release/kontiki-sim

.PHONY: help
help: ## What there is
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "make %-7s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: prepare
prepare: ## Install the system packages that the build needs
	@scripts/prepare

.PHONY: build
build: prepare ## Compile the binary
	@scripts/build

.PHONY: run
run: build ## A cluster of three nodes on this machine, data in ./data
	$(KONTIKI) dev --nodes $(NODES) --data-dir $(DATA)

.PHONY: package
package: build ## A .deb and a tarball of the compiled program
	@scripts/package

.PHONY: image
image: ## A container image, compiled in a container
	@scripts/image

.PHONY: test
test: ## Format, lints, unit tests, integration tests with real processes, examples
	@scripts/prepare test
	@scripts/test

.PHONY: lint
lint: ## Format and lints only
	@scripts/prepare test
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(RELEASE) --workspace --features kontiki-peers/clients,kontiki/kafka-bench --all-targets -- -D warnings

.PHONY: bench
bench: build ## A short version of each benchmark, one table; SAVE=yes puts it into docs/performance.md
	@scripts/bench $(if $(SAVE),--save)

.PHONY: demo
demo: build ## A file through a cluster while its leader is killed; both ends compared
	@scripts/demo

.PHONY: sim
sim: prepare ## Hundreds of seeds of a simulated cluster; SEEDS=300 PROFILE=swarm, or MINUTES=10
	$(CARGO) build $(RELEASE) -p kontiki-simulation
	$(SIM) run $(if $(MINUTES),--minutes $(MINUTES),--seeds $(SEEDS)) --profile $(PROFILE)
