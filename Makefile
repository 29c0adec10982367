# Kontiki. Two commands do everything: `make run` and `make test`.
#
# Needs: a Rust toolchain (rustup reads rust-toolchain.toml). What else is missing is installed by
# name with apt-get by scripts/prepare, which says so.

# Build products live outside of the clone, so that a second clone reuses the compiled dependencies.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/kontiki/target

# The build that `make run`, `make demo` and `make sim` use: dev or release.
BUILD ?= dev
# Links to the programs that were built last.
BIN := $(CARGO_TARGET_DIR)/bin
RELEASE := KONTIKI_BIN=$(CARGO_TARGET_DIR)/release/kontiki

# Where `make run` keeps its data.
DATA ?= data
NODES ?= 3

# What `make sim` runs: so many seeds, or new ones for so many MINUTES.
SEEDS ?= 300
PROFILE ?= swarm
MINUTES ?=

# `make check` covers the crates that differ from this commit.
BASE ?= HEAD

.PHONY: help
help: ## What there is
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: prepare
prepare: ## Install the system packages that the build needs
	@scripts/prepare $(BUILD)

.PHONY: run
run: prepare ## A cluster of three nodes on this machine, data in ./data; BUILD=release for full speed
	@scripts/build $(BUILD)
	$(BIN)/kontiki dev --nodes $(NODES) --data-dir $(DATA)

.PHONY: build
build: ## Compile the fully optimized binary
	@scripts/prepare release
	@scripts/build release

.PHONY: package
package: build ## A .deb and a tarball of the compiled program
	@$(RELEASE) scripts/package

.PHONY: image
image: ## A container image, compiled in a container
	@scripts/image

.PHONY: check
check: ## Format, lints and unit tests of the changed crates; BASE=HEAD
	@scripts/prepare test
	@scripts/check $(BASE)

.PHONY: test
test: ## Format, lints, unit tests, real processes, other clients, simulation
	@scripts/prepare test
	@scripts/test

.PHONY: test-all
test-all: ## The same, then the release build, long simulation runs and cargo-deny
	@scripts/prepare test
	@scripts/test all

.PHONY: lint
lint: ## Format and lints only
	@scripts/prepare test
	@scripts/lint

.PHONY: bench
bench: build ## A short version of each benchmark, one table; SAVE=yes puts it into docs/performance.md
	@$(RELEASE) scripts/bench $(if $(SAVE),--save)

.PHONY: demo
demo: prepare ## A file through a cluster while its leader is killed; both ends compared
	@scripts/build $(BUILD)
	@KONTIKI_BIN=$(BIN)/kontiki scripts/demo

.PHONY: sim
sim: prepare ## Hundreds of seeds of a simulated cluster; SEEDS=300 PROFILE=swarm, or MINUTES=10
	@scripts/build $(BUILD) kontiki-sim
	$(BIN)/kontiki-sim run $(if $(MINUTES),--minutes $(MINUTES),--seeds $(SEEDS)) --profile $(PROFILE)

.PHONY: mutant-seeds
mutant-seeds: prepare ## Update the seeds that detect the simulation's deliberate bugs
	@scripts/build $(BUILD) kontiki-sim
	$(BIN)/kontiki-sim mutants --seeds 200 --save simulation/mutant-seeds.txt
