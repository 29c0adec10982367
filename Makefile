# The main targets are `make run` and `make test`; `make help` lists all of them.
#
# Requires a Rust toolchain (rustup reads rust-toolchain.toml). scripts/prepare installs any other
# missing dependency with apt-get, or lists it.

# Build output is kept outside the clone, so that a second clone reuses the compiled dependencies.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/kontiki/target

# The Cargo profile that `make run`, `make demo` and `make sim` use: dev, dev-opt or release.
BUILD ?= dev-opt
# Symlinks to the most recently built binaries.
BIN := $(CARGO_TARGET_DIR)/bin
RELEASE := KONTIKI_BIN=$(CARGO_TARGET_DIR)/release/kontiki
# A separate build keeps the simulator's deliberate bugs out of the server. It needs Linux.
BUILD_SIMULATOR := [ "$$(uname -s)" != Linux ] || scripts/build release kontiki-sim
# The release build with a profile-guided code layout. It is tested only on x86-64 Linux.
LAYOUT := $(CARGO_TARGET_DIR)/release/kontiki-layout
HAS_LAYOUT := $(filter Linux-x86_64,$(shell uname -s)-$(shell uname -m))

# The output directory of `make release`.
DIST ?= $(CARGO_TARGET_DIR)/dist

# The data directory and cluster size of `make run`.
DATA ?= data
NODES ?= 3

# `make sim` starts new seeds for MINUTES minutes or, if only SEEDS is set, runs that many.
SEEDS ?=
PROFILE ?= swarm
MINUTES ?= $(if $(SEEDS),,4.5)

# `make check` covers the crates that differ from this commit.
BASE ?= HEAD

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: prepare
prepare: ## Install the system packages that the build needs
	@scripts/prepare $(BUILD)

.PHONY: setup
setup: prepare ## Set up this clone for plain cargo, a debugger and rust-analyzer
	@scripts/setup

.PHONY: run
run: prepare ## Run a local three-node cluster with data in ./data; BUILD=release for full speed
	@scripts/build $(BUILD)
	$(BIN)/kontiki dev --nodes $(NODES) --data-dir $(DATA)

.PHONY: build
build: ## Compile the fully optimized binary
	@scripts/prepare release
	@scripts/build release

.PHONY: layout
layout: ## Build release/kontiki-layout: the release build with a profile-guided code layout
	$(if $(HAS_LAYOUT),,$(error the layout is optimized only on x86-64 Linux))
	@scripts/prepare layout
	@scripts/build release
	@scripts/cargo rustc --locked --release -p kontiki --bin kontiki -- -Clink-arg=-Wl,--emit-relocs
	@cp $(CARGO_TARGET_DIR)/release/kontiki $(LAYOUT).input
	@scripts/build release
	@scripts/layout $(LAYOUT).input $(LAYOUT)

.PHONY: package
package: ## Build a .deb package and a tarball
	@scripts/prepare package
	@scripts/build release
	@$(BUILD_SIMULATOR)
	@$(RELEASE) scripts/package

.PHONY: release
release: $(if $(HAS_LAYOUT),layout) ## Build the files of a release for this machine in DIST
	@scripts/prepare package
	@scripts/build release
	@$(BUILD_SIMULATOR)
	@$(if $(HAS_LAYOUT),KONTIKI_BIN=$(LAYOUT),$(RELEASE)) scripts/release "$(DIST)"

.PHONY: test-release
test-release: ## Test the files in DIST, and the upgrade from the previous release; EARLIER=BINARY
	@scripts/test-release "$(DIST)"

.PHONY: check-tag
check-tag: ## Check that TAG=vVERSION can be released
	@scripts/publish check "$$TAG"

.PHONY: publish
publish: ## Publish the image, the chart and the release page; TAG=vVERSION DIST="DIRECTORY..."
	@scripts/publish "$$TAG" $(DIST)

.PHONY: image
image: ## Build a container image (compiles inside a container)
	@scripts/image

.PHONY: docs
docs: ## Build the manual as a site with search, and print its address
	@scripts/prepare docs
	@scripts/docs build

.PHONY: generate
generate: ## Update all generated files; ARGS="proto python" selects parts of scripts/generate
	@scripts/prepare generate
	@scripts/generate $(ARGS)

.PHONY: check
check: ## Test the changed crates and their dependents, and lint them; BASE=HEAD
	@scripts/prepare lint
	@scripts/check $(BASE)

.PHONY: test
test: ## Run unit and integration tests, a few simulations, the last release's data and real clients
	@scripts/prepare test
	@scripts/test test

# Targets that are given together share one run, in which they overlap.
.PHONY: lint test-compat test-extended test-sim checks
lint: checks ## Run the format checks, lints and type checks of all languages
test-compat: checks ## Test third-party clients, also during faults, the console in a browser, the chart and the packages
test-extended: checks ## Test older releases' data, the model, Python, the manual, encryption and the build
test-sim: checks ## Run fixed and fresh simulation seeds, and detect a tenth of the deliberate bugs
lint test-compat test-extended test-sim: ; @:
checks:
	@scripts/prepare $(if $(filter test-compat,$(MAKECMDGOALS)),compat,lint)
	@scripts/test $(patsubst test-%,%,$(filter lint test-compat test-extended test-sim,$(MAKECMDGOALS)))

.PHONY: test-all
test-all: test ## Run the tests and lints above, release build tests, long simulations and cargo-deny
	@$(MAKE) --no-print-directory lint test-compat
	scripts/test extended seeds model-mutants
	BUILD=release scripts/test integration encrypted released older-releases tutorial python docs
	BUILD=release scripts/test clients deployment container
	BUILD=release scripts/test differential
	BUILD=release scripts/test applications
	BUILD=release scripts/test scaling
	BUILD=release scripts/test links diagnosis
	BUILD=release scripts/test docs-reverse
	BUILD=release scripts/test benchmarks
	scripts/test deny release-lints long-simulation

.PHONY: test-availability
test-availability: build ## Measure running clients during faults of 90 s; ARGS=--help lists the options
	@scripts/prepare availability
	@$(RELEASE) scripts/availability $(ARGS)

.PHONY: test-arm
test-arm: prepare ## Cross-compile for ARM Linux, and test that under qemu beside x86-64 nodes
	@scripts/prepare arm
	@scripts/build dev-opt
	@KONTIKI_BIN=$(BIN)/kontiki scripts/arm $(ARGS)

.PHONY: test-kubernetes
test-kubernetes: ## Test the chart on a real cluster; CONTEXT=NAME IMAGE=NAME:TAG, ARGS=--help for more
	@scripts/deployment cluster $(if $(CONTEXT),--context "$(CONTEXT)") $(if $(IMAGE),--image "$(IMAGE)") $(ARGS)

.PHONY: bench
bench: build ## Run a short version of each benchmark; SAVE=yes updates node/bench/RESULTS.md
	@$(RELEASE) scripts/bench $(if $(SAVE),--save)

.PHONY: bench-limits
bench-limits: build ## Measure a cluster that is filled to its limits; ARGS=--help lists the options
	@$(RELEASE) scripts/limits $(ARGS)

.PHONY: compare
compare: build ## Measure Kontiki beside Kafka, RabbitMQ and NATS; ARGS=--help lists the options
	@scripts/prepare lint
	@$(RELEASE) scripts/compare $(ARGS)

.PHONY: demo
demo: prepare ## Send a file through a cluster, kill the leader, and verify the result
	@scripts/build $(BUILD)
	@KONTIKI_BIN=$(BIN)/kontiki scripts/demo

.PHONY: sim
sim: prepare ## Run the cluster simulation for 5 minutes; SEEDS=300 or MINUTES=10, PROFILE=swarm
	@scripts/build $(BUILD) kontiki-sim
	$(BIN)/kontiki-sim run $(if $(MINUTES),--minutes $(MINUTES),--seeds $(SEEDS)) --profile $(PROFILE)
