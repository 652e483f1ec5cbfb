# `make` alone lists the common targets, and `make help-all` the rest too. Longer recipes are in scripts/.
# The measurements are in bench/measurements.mk, and `make help-bench` lists them.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

export GO ?= go
FUZZTIME  ?= 10s
FUZZ      ?= .
RACE      ?= .
DURATION  ?= 10m
SEEDS     ?= 1000
TARGETS   ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64

# The costly tests, which a plain go test shrinks or leaves out, run in full.
export RAFTLOCK_FULL ?= 1

# The most that a function may weigh before it has to be taken apart.
COGNITION := 20

# A module of its own, so that nobody depends on its database.
STORES := tests/stores

# A module of its own, so that nobody depends on gocron.
GOCRON := schedule/gocronlock

# Likewise for tusd.
TUSD := mutex/tusdlock

# Likewise for the AWS SDK, and for the example that uses it with tusd.
S3ARBITER := arbiter/s3arbiter
UPLOADS   := examples/tusd

# What a stranger has: a module that uses only what is exported.
STRANGER := examples/stranger

# The tutorial's service has its own module, so that nobody depends on its SQL drivers.
SERVICE := examples/service

TOOLS := tools
TOOL  := $(GO) tool -modfile=$(TOOLS)/go.mod

MODULES := . $(TOOLS) $(STORES) $(GOCRON) $(TUSD) $(S3ARBITER) $(UPLOADS) $(STRANGER) $(SERVICE) bench

ACTIONLINT := github.com/rhysd/actionlint/cmd/actionlint@v1.7.12

# The targets that a contributor needs first.
COMMON := build quick test lint race long gen help-all help-bench

LIST = awk -F ':.*\#\# ' '/^[a-z0-9-]+:.*\#\# /{printf "  %-14s %s\n", $$1, $$2}'

.PHONY: help
help:
	@for target in $(COMMON); do $(MAKE) -s help-all | grep "^  $$target "; done

.PHONY: help-all
help-all: ## list the other targets too: simulations, fuzzing, releases
	@$(LIST) Makefile

.PHONY: help-bench
help-bench: ## list the benchmarks and measurements
	@$(LIST) bench/measurements.mk

.PHONY: build
build: ## compile every package
	$(GO) build ./...

.PHONY: quick
quick: ## run the short tests of the packages that you have changed, and tests/repo (BASE=commit)
	scripts/quick.sh $(BASE)

.PHONY: test
test: test-modules ## run go test ./..., and the tests of the adapters and examples in other modules
	$(GO) test ./...

.PHONY: test-modules
test-modules: test-small-modules
	$(GO) -C $(STORES) test -vet=off ./...

.PHONY: test-small-modules
test-small-modules:
	$(GO) -C $(GOCRON) test -vet=off ./...
	$(GO) -C $(TUSD) test -vet=off ./...
	$(GO) -C $(S3ARBITER) test -vet=off ./...
	$(GO) -C $(STRANGER) test -vet=off ./...
	$(GO) -C $(SERVICE) test -vet=off ./...
	$(GO) -C $(TOOLS) test -vet=off ./release

.PHONY: test-root
test-root: ## run the tests that need root (Linux; it uses sudo)
	scripts/test-root.sh

.PHONY: test-install
test-install: ## run the demo from a release archive, and after go install from a local git URL
	scripts/test-install.sh

.PHONY: stores
stores: ## test fence.DB and its guides on PostgreSQL, MariaDB and Redis (.ci/run stores installs them)
	$(GO) -C $(STORES) test -vet=off -timeout 30m . -servers

.PHONY: stores-galera
stores-galera: ## test fence.DB and the arbiter on two Galera nodes (needs Debian's mariadb-server, galera-4 and rsync)
	$(GO) -C $(STORES) test -vet=off -run 'Galera$$' . -servers -galera

.PHONY: stores-mysql
stores-mysql: ## test fence.DB on Oracle's MySQL (MYSQLD=absolute path of its mysqld)
	$(GO) -C $(STORES) test -vet=off -run '/^MySQL$$' -skip 'Explore|Bank|Healing' . -servers -mysqld '$(or $(MYSQLD),$(error set MYSQLD))'

.PHONY: buckets
buckets: ## test s3arbiter on MinIO, SeaweedFS and Ceph, and a rollout of examples/tusd (each skips without minio, weed or radosgw in PATH)
	RAFTLOCK_LONG=1 $(GO) -C $(S3ARBITER) test -vet=off -timeout 30m ./...
	RAFTLOCK_LONG=1 $(GO) -C $(UPLOADS) test -vet=off -timeout 30m ./...

.PHONY: arbiter-rollout
arbiter-rollout: ## roll a running service from the last release to this build, and back (Linux, PostgreSQL)
	scripts/arbiter-rollout.sh 9d71957a

.PHONY: long
long: ## run the tests with all their rounds, and those named TestLong (RUN=regexp, LONGPKGS=packages)
	scripts/long.sh 'testsize\.|clustertest\.' '$(RUN)'

.PHONY: long-only
long-only: ## run only the tests named TestLong
	scripts/long.sh 'testsize\.LongOnly' '^Test(Long|Soak)'

.PHONY: race
race: ## run the short tests under the race detector (needs a C compiler)
	scripts/race.sh

.PHONY: race-quick
race-quick: ## the part of make race that .ci/run has
	scripts/race.sh quick

# scripts/race.sh says why it sets GORACE, and uses one processor.
.PHONY: race-long
race-long: ## run every test under the race detector (LONGPKGS=packages)
	GORACE="atexit_sleep_ms=0 $${GORACE:-}" RAFTLOCK_LONG=1 $(GO) test -race -cpu 1 -timeout 120m $(or $(LONGPKGS),./...)

# One at a time: the other systems in the comparison have short election timeouts.
.PHONY: slow-checks
slow-checks: ## what .ci/run leaves out: the long tests, all of make race, more seeds, installs, torture, the module bench
	$(MAKE) --keep-going -j1 long-only race sim test-install buckets torture compare-check SEEDS=400 DURATION=1m

.PHONY: nightly
nightly: ## fresh seeds, all rounds, flaky tests, torture, fuzzing, mutants, Wine and the full race run (hours)
	RAFTLOCK_TEST_SEED=$(or $(RAFTLOCK_TEST_SEED),$(shell date +%s)) $(MAKE) --keep-going -j1 sim long flaky torture torture-join torture-fixed fuzz mutants arbiter-rollout windows race-long SEEDS=5000 RAFTLOCK_JOIN_ROUNDS=10 FUZZTIME=1m

.PHONY: newest-grpc
newest-grpc: ## test the servers, the clients and the limits on memory with the newest grpc-go
	scripts/newest-grpc.sh

.PHONY: flaky
flaky: ## look for flaky tests in all modules for DURATION (10m), with more threads than cores
	scripts/flaky.sh '$(DURATION)' $(MODULES)

.PHONY: lint
lint: lint-fmt lint-vet lint-static lint-size lint-shell lint-workflows ## gofmt, go vet, staticcheck, gocognit, shellcheck, actionlint

.PHONY: lint-fmt
lint-fmt:
	@bad=$$(gofmt -l .); if [ -n "$$bad" ]; then echo "not formatted by gofmt:"; echo "$$bad"; exit 1; fi

.PHONY: lint-vet
lint-vet:
	for module in $(MODULES); do $(GO) -C $$module vet ./... || exit; done

.PHONY: lint-static
lint-static:
	staticcheck=$$($(TOOL) -n staticcheck); for module in $(MODULES); do (cd $$module && "$$staticcheck" ./...) || exit; done

.PHONY: lint-size
lint-size:
	$(TOOL) gocognit -exact-recursion -over $(COGNITION) -ignore '_test\.go$$|\.pb\.go$$' . $(TOOLS)

.PHONY: lint-shell
lint-shell:
	shellcheck .ci/run scripts/*.sh

.PHONY: lint-examples
lint-examples: ## ruff, mypy, Biome and tsc for the Python and JavaScript examples, Redocly for OpenAPI (needs python3 and Node.js 26)
	scripts/lint-examples.sh

.PHONY: lint-workflows
lint-workflows:
	$(GO) run $(ACTIONLINT) .github/workflows/*.yml

.PHONY: systems
systems: ## type-check all code and tests for macOS, Windows and 32-bit Linux (seconds)
	cd $(TOOLS) && $(GO) run ./typecheck -root .. darwin windows linux/386

# With -trimpath, it shares the compiled dependencies with make release.
.PHONY: cross
cross: ## build and vet for macOS and Windows (minutes)
	for system in darwin windows; do \
		export GOOS=$$system CGO_ENABLED=0; $(GO) build -trimpath ./...; $(GO) vet -trimpath ./...; \
	done

.PHONY: windows
windows: ## run the demo and go test ./... for Windows under Wine, which it installs (20 minutes)
	scripts/windows.sh

.PHONY: vuln
vuln: ## fail if a dependency's package has a known vulnerability; STRICT=yes: also Go's own
	scripts/vuln.sh

.PHONY: tag
tag: ## let gocronlock, tusdlock and s3arbiter require VERSION, commit that, and tag all four modules
	scripts/tag.sh '$(VERSION)'

.PHONY: release
release: ## write archives, SBOMs and checksums for TARGETS to bin/release
	@mkdir -p bin; rm -rf bin/release
	cd $(TOOLS) && $(GO) run ./release -root .. -out ../bin/release $(TARGETS)

.PHONY: compat
compat: ## check the last release's API, flags, exit codes, JSON and examples, and the data of every format
	$(GO) vet $(TOOLS)/compat/testdata/dataset/*.go
	$(GO) -C $(TOOLS) test -count=1 -timeout 30m ./compat

.PHONY: compat-record
compat-record: ## write the fixtures of make compat from the old commits (needs the git history)
	$(GO) -C $(TOOLS) test -count=1 -timeout 30m ./compat -record

.PHONY: upgrade
upgrade: ## run this version and each commit of FROM in one cluster, up and down, under load
	for commit in $(or $(FROM),''); do scripts/upgrade.sh "$$commit"; done

.PHONY: gen
gen: ## generate the Go code of all .proto files
	cd $(TOOLS) && $(GO) run ./protogen -root ..

.PHONY: verify-gen
verify-gen: ## fail if the committed generated code is not what gen makes
	scripts/verify-gen.sh

.PHONY: compare-check
compare-check: ## test the module bench: a short make compare, and the programs of docs/guides/migration.md
	$(GO) -C bench run . -h
	$(GO) -C bench test -vet=off -p 1 ./...

.PHONY: fuzz
fuzz: ## run the fuzz targets (FUZZ=regexp), four at a time, for FUZZTIME each (10s)
	scripts/fuzz.sh '$(FUZZ)' '$(FUZZTIME)'

.PHONY: sim
sim: ## simulate SEEDS (1000) clusters on one goroutine, a tenth of that of the whole stack
	scripts/sim.sh '$(SEEDS)'

.PHONY: torture
torture: ## torment clusters of processes with an arbiter for DURATION (10m)
	scripts/torture.sh '$(DURATION)'

.PHONY: torture-fixed
torture-fixed: ## the same with fixed members
	FIXED=yes scripts/torture.sh '$(DURATION)'

.PHONY: torture-join
torture-join: ## the same with Join and no arbiter
	JOIN=yes scripts/torture.sh '$(DURATION)'

.PHONY: torture-arbiter
torture-arbiter: torture

.PHONY: torture-disk
torture-disk: ## break each system call and byte of a member's life (half an hour)
	RAFTLOCK_LONG=1 RAFTLOCK_EVERY=1 $(GO) test ./internal/adapter/walstore ./embed -run 'AtEverySystemCall$$|DamagedSnapshot' -v -count=1 -timeout 0

.PHONY: soak
soak: DURATION = 20m
soak: ## full rate for DURATION (20m): memory, goroutines, descriptors, disk; the figures are in bin/soak.csv
	@mkdir -p bin
	$(GO) test ./tests/e2e -run '^TestSoak$$' -v -count=1 -timeout 0 -e2e.soak=$(DURATION) -e2e.soak.out=$(CURDIR)/bin $(if $(FIXED),-e2e.fixed)

.PHONY: cover
cover: ## measure how much of the code, generated aside, the tests reach
	@mkdir -p bin
	$(GO) test -coverpkg=./... -coverprofile=bin/cover.all ./...
	@grep -v '\.pb\.go:' bin/cover.all >bin/cover.out
	$(GO) tool cover -func=bin/cover.out | tail -n 1

# Each breaks the code in one way, in the sight of the compiler only.
.PHONY: mutants
mutants: ## break the code in each listed way: the tests must notice (MUTANTS=regexp)
	cd $(TOOLS) && $(GO) run ./mutants -root .. -run '$(MUTANTS)'

.PHONY: mutants-check
mutants-check: ## see whether the list of mutants fits the source
	cd $(TOOLS) && $(GO) run ./mutants -root .. -check

include bench/measurements.mk
