# `make` alone lists the targets. CI (.ci/run) calls these and nothing else.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

GO        ?= go
FUZZTIME  ?= 10s
FUZZ      ?= .
RACE      ?= .
DURATION  ?= 10m
BENCH     ?= .
BENCHPKGS ?= ./...
LONGPKGS  ?= %
TARGETS   ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
VULNDB    ?= golang.org/x/vulndb@latest

# The most that a function may weigh before it has to be taken apart.
COGNITION := 20

# Where the published client API and its checker lie, if they are at hand.
APICHECK ?= ../shared/apicheck

# A module of its own, so that nobody depends on its database.
SQLROW := fence/sqlrow

# What a stranger has: a module that uses only what is exported.
STRANGER := examples/stranger

TOOLS := tools
TOOL  := $(GO) tool -modfile=$(TOOLS)/go.mod

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## /{printf "  %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: build
build: ## compile every package
	$(GO) build ./...

.PHONY: test
test: ## run the tests of all modules with few rounds (a minute)
	$(GO) test ./...
	$(GO) -C $(SQLROW) test -vet=off ./...
	$(GO) -C $(STRANGER) test -vet=off ./...

# Package internal/testutil/testsize tells the tests how many rounds to do. The package that
# takes longest comes first, or a processor would idle at the end. Packages that never
# ask for the size are left out: make test runs them in full.
# To run only some packages, set LONGPKGS='./client/ ./embed/'.
LONG = $(sort $(dir $(shell grep -rlE --include='*_test.go' 'testsize\.(Pick|Long)|RAFTLOCK_LONG' .)))
.PHONY: long
long: ## run the tests with all their rounds, and those named TestLong (RUN=regexp)
	RAFTLOCK_LONG=1 $(GO) test -vet=off -run '$(RUN)' $(filter $(LONGPKGS),./tests/integration/ $(filter-out ./tests/integration/,$(LONG)))

# One processor: with two, the detector itself can crash on timers in a synctest bubble
# ("ThreadSanitizer: CHECK failed"). It finds races by their order, not by their timing.
# Left out are the packages that run on one goroutine, or whose work is done by other
# processes. make race-long has them. tests/integration runs beside the others, or a processor
# would idle. What both need is compiled first, so only once.
NORACE := pb|examples/.*|tests/.*|internal/.*/(bootstrap|command|frame|input|membership|replica|simulation|testport)
# By default each process that the detector watches sleeps for a second at its exit.
RACETEST := GORACE="atexit_sleep_ms=0 $${GORACE:-}" $(GO) test -race -short -vet=off -cpu 1 -timeout 20m
.PHONY: race
race: ## run the short tests under the race detector (needs a C compiler; RACE=regexp for tests/integration)
	GOGC=400 $(GO) build -race ./testcluster
	$(RACETEST) -run '$(RACE)' ./tests/integration & longest=$$!; failed=; \
	$(RACETEST) $$($(GO) list ./... | grep -vE '/raftlock/raftlock(/($(NORACE)))?$$') || failed=1; \
	wait $$longest; [ -z "$$failed" ]

.PHONY: race-long
race-long: ## run every test under the race detector
	RAFTLOCK_LONG=1 $(GO) test -race -timeout 60m ./...

.PHONY: short20
short20: ## run the short tests of every package 20 times: finds flaky ones
	$(GO) test -short -count=20 ./...

.PHONY: lint
lint: lint-fmt lint-vet lint-static lint-size ## gofmt, go vet, staticcheck, gocognit

.PHONY: lint-fmt
lint-fmt:
	@bad=$$(gofmt -l .); if [ -n "$$bad" ]; then echo "not formatted by gofmt:"; echo "$$bad"; exit 1; fi

.PHONY: lint-vet
lint-vet:
	$(GO) vet ./...
	$(GO) -C $(TOOLS) vet ./...
	$(GO) -C $(SQLROW) vet ./...
	$(GO) -C $(STRANGER) vet ./...

.PHONY: lint-static
lint-static:
	$(TOOL) staticcheck ./...
	cd $(TOOLS) && $(GO) tool staticcheck ./...

.PHONY: lint-size
lint-size:
	$(TOOL) gocognit -exact-recursion -over $(COGNITION) -ignore '_test\.go$$|\.pb\.go$$' . $(TOOLS)

.PHONY: systems
systems: ## type-check all code and tests for macOS, Windows and 32-bit Linux (seconds)
	cd $(TOOLS) && $(GO) run ./typecheck -root .. darwin windows linux/386

# With -trimpath, it shares the compiled dependencies with make release.
.PHONY: cross
cross: ## build and vet for macOS and Windows (minutes)
	for system in darwin windows; do \
		export GOOS=$$system CGO_ENABLED=0; $(GO) build -trimpath ./...; $(GO) vet -trimpath ./...; \
	done

# The database is a module, so the module proxy is all that this needs. The first scan claims
# a future Go, and so finds only what go.mod can mend. The second adds the installed Go's library.
.PHONY: vuln
vuln: ## fail if a dependency's package has a known vulnerability; STRICT=yes: also Go's own
	@db=$$(cd / && $(GO) mod download -json '$(VULNDB)' | sed -n 's/^.*"Dir": "\(.*\)",$$/\1/p') || true; \
	if [ ! -d "$$db/data/osv" ]; then \
		echo '!!! VULNERABILITIES WERE NOT CHECKED: cannot fetch $(VULNDB) !!!' >&2; [ -z '$(STRICT)' ]; exit; \
	fi; \
	echo "database: $${db##*/}"; scan=("$$($(TOOL) -n govulncheck)" -db "file://$$db/data/osv" -scan package ./...); \
	GOVERSION=go1.999.0 "$${scan[@]}"; \
	if ! found=$$("$${scan[@]}"); then \
		grep -E '^Vulnerability|Fixed in' <<<"$$found" | paste - - || true; \
		echo "!!! $$($(GO) env GOVERSION) HAS KNOWN VULNERABILITIES: build releases with a newer Go !!!" >&2; [ -z '$(STRICT)' ]; \
	fi

.PHONY: release
release: ## write archives, SBOMs and checksums for TARGETS to bin/release
	@mkdir -p bin; rm -rf bin/release
	cd $(TOOLS) && $(GO) run ./release -root .. -out ../bin/release $(TARGETS)

.PHONY: upgrade
upgrade: ## run this version and the commit FROM in one cluster, up and down, under load
	@old=$$(mktemp -d); trap 'rm -rf "$$old"' EXIT; git archive '$(FROM)' | tar -x -C "$$old"; \
	mkdir "$$old/pod"; cp tests/deploy/pod_linux_test.go "$$old/pod"; \
	$(GO) -C "$$old" test -vet=off -c -o pod.test ./pod; \
	$(GO) test -vet=off -count=1 -v -run UpgradeUnderLoad ./tests/deploy -old "$$old/pod.test"

.PHONY: gen
gen: ## generate the Go code of all .proto files
	cd $(TOOLS) && $(GO) run ./protogen -root ..

# Compares both ways: a file that nothing generates any more is a diff too.
.PHONY: verify-gen
verify-gen: ## fail if the committed generated code is not what gen makes
	@tmp=$$(mktemp -d); trap 'rm -rf "$$tmp"' EXIT; \
	mkdir "$$tmp/committed" "$$tmp/generated"; \
	find . -name '*.pb.go' -print0 | tar -c --null -T - | tar -x -C "$$tmp/committed"; \
	root=$$PWD; (cd $(TOOLS) && $(GO) run ./protogen -root "$$root" -out "$$tmp/generated"); \
	if ! (cd "$$tmp" && diff -ru committed generated); then \
		echo "generated code is stale: run make gen"; exit 1; \
	fi; \
	echo "generated code is up to date"

.PHONY: bench
bench: ## run the benchmarks (BENCH=regexp, BENCHPKGS=packages)
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem $(BENCHPKGS)

# bench is a module of its own, so that nobody depends on the systems that it measures.
.PHONY: compare
compare: ## measure against etcd, hashicorp/raft and Redis, and rewrite docs/benchmarks.md (5 minutes; ARGS=flags)
	$(GO) -C bench run . -docs ../docs $(ARGS)

# It starts no system, so CI can run it beside other tests. compare-check finds its results in Go's cache.
.PHONY: compare-build
compare-build: ## compile and vet the module bench
	$(GO) -C bench list -export -test . >/dev/null
	$(GO) -C bench run . -h
	$(GO) -C bench vet ./...

.PHONY: compare-check
compare-check: compare-build ## test the module bench: a short make compare, and the programs of docs/migration.md
	$(GO) -C bench test -vet=off

# An instrumented binary for each package, then four targets at a time with a worker
# each. What fails is shown, with the input, which lies in testdata/fuzz then. What
# is found to be of interest stays in Go's cache, for the next time.
.PHONY: fuzz
fuzz: ## run the fuzz targets (FUZZ=regexp), four at a time, for FUZZTIME each (10s)
	@bins=$$(mktemp -d); trap 'rm -rf "$$bins"' EXIT; cache=$$($(GO) env GOCACHE)/fuzz/$$($(GO) list -m); \
	grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z0-9_]+' . | sed -E 's,/[^/]*:func , ,' | sort | \
	{ grep -E '$(FUZZ)' || true; } >"$$bins/targets"; \
	cut -d ' ' -f 1 "$$bins/targets" | uniq | while read -r dir; do \
		$(GO) test -c -fuzz=. -o "$$bins/$${dir//\//_}.test" "$$dir"; \
	done; \
	export bins cache; xargs -P 4 -n 2 bash -c ' \
		if (cd "$$0" && "$$bins/$${0//\//_}.test" -test.run="^\$$" -test.fuzz="^$$1\$$" -test.fuzztime=$(FUZZTIME) \
			-test.fuzzminimizetime=20x -test.fuzzcachedir="$$cache$${0#.}" -test.parallel=1) >"$$bins/$$1.log" 2>&1; \
		then echo "fuzz $$0 $$1: $$(grep -o "execs: .*" "$$bins/$$1.log" | tail -n 1)"; \
		else cat "$$bins/$$1.log"; echo "fuzz $$0 $$1: FAILED"; exit 1; fi' <"$$bins/targets"

# The cluster on one goroutine, on two processors, and the whole stack in virtual
# time. Of the first, FIRST=n tries the seeds from n on, otherwise they are drawn.
# RAFTLOCK_SIM_FOR=1h has each go on for so long: two hours in all. Without it, a
# run that hangs ends by the clock, with the seed that it was at.
SEEDS ?= 1000
FIRST ?=
SIM   := -test.v -test.artifacts -test.outputdir '$(CURDIR)/bin' -test.timeout $(if $(RAFTLOCK_SIM_FOR),0,$$((10 + $(SEEDS) / 100))m) -test.run
.PHONY: sim
sim: ## simulate SEEDS (1000) clusters on one goroutine, a tenth of that of the whole stack
	@mkdir -p bin; rm -f bin/sim-*.log
	@$(GO) test -c -o bin/replicas.test ./internal/consensus/simulation
	@$(GO) test -c -o bin/stack.test ./tests/integration
	@export GOMAXPROCS=1 RAFTLOCK_SIM_SEEDS=$$((($(SEEDS) + 1) / 2)); \
	one=$(FIRST); other=$(if $(FIRST),$$(($(FIRST) + RAFTLOCK_SIM_SEEDS))); \
	{ RAFTLOCK_SIM_SEEDS=$$((($(SEEDS) + 9) / 10)) bin/stack.test $(SIM) '^TestSimulation$$' >bin/sim-stack.log 2>&1 && \
	RAFTLOCK_SIM_SEED=$$one bin/replicas.test $(SIM) '^TestSimulation$$' >bin/sim-1.log 2>&1; } & half=$$!; failed=; \
	RAFTLOCK_SIM_SEED=$$other bin/replicas.test $(SIM) '^TestSimulation' >bin/sim-2.log 2>&1 || failed=1; \
	wait $$half || failed=1; \
	for log in bin/sim-1.log bin/sim-2.log bin/sim-stack.log; do \
		if [ ! -e $$log ]; then continue; elif ! grep -qx PASS $$log; then grep -vE '^=== RUN|^ +--- PASS' $$log; else grep -E '^ +sim[a-z_]*.go:|^ +faults|^ +changes|^(PASS|---) ' $$log | grep -v '/'; fi; \
	done; \
	[ -z "$$failed" ]

# The tests print what it takes to draw the same again. Where no strace can attach to a
# process, three faults are left out; NOTRACE=yes leaves them out anyway.
.PHONY: torture
torture: ## torment clusters of processes for DURATION (10m)
	@mkdir -p bin
	@notrace='$(NOTRACE)'; sleep 9 & pid=$$!; \
	attached=0; timeout 1 strace -qq -o /dev/null -p $$pid 2>/dev/null || attached=$$?; kill $$pid; \
	[ $$attached = 124 ] || notrace=yes; \
	[ -z "$$notrace" ] || echo 'torture: THREE FAULTS ARE LEFT OUT: without strace no disk fails, is slow or hangs'; \
	$(GO) test ./tests/e2e -run '^(TestTorture|TestKillAll)$$' -v -count=1 -timeout 0 -artifacts -outputdir '$(CURDIR)/bin' -e2e.torture=$(DURATION) $${notrace:+-e2e.notrace}

.PHONY: torture-disk
torture-disk: ## break each system call and byte of a member's life (half an hour)
	RAFTLOCK_LONG=1 RAFTLOCK_EVERY=1 $(GO) test ./internal/adapter/walstore ./embed -run 'AtEverySystemCall$$|DamagedSnapshot' -v -count=1 -timeout 0

.PHONY: soak
soak: DURATION = 20m
soak: ## full rate for DURATION (20m): memory, goroutines, descriptors, disk; the figures are in bin/soak.csv
	@mkdir -p bin
	$(GO) test ./tests/e2e -run '^TestSoak$$' -v -count=1 -timeout 0 -e2e.soak=$(DURATION) -e2e.soak.out=$(CURDIR)/bin

.PHONY: cover
cover: ## measure how much of the code, generated aside, the tests reach
	@mkdir -p bin
	$(GO) test -coverprofile=bin/cover.all ./...
	@grep -v '\.pb\.go:' bin/cover.all >bin/cover.out
	$(GO) tool cover -func=bin/cover.out | tail -n 1

# Each breaks the code in one way, in the sight of the compiler only.
.PHONY: mutants
mutants: ## break the code in each listed way: the tests must notice (MUTANTS=regexp)
	cd $(TOOLS) && $(GO) run ./mutants -root .. -run '$(MUTANTS)'

.PHONY: mutants-check
mutants-check: ## see whether the list of mutants fits the source
	cd $(TOOLS) && $(GO) run ./mutants -root .. -check

.PHONY: apicheck
apicheck: ## compare package client with its published API
	@if [ -d '$(APICHECK)' ]; then \
		root=$$PWD; (cd '$(APICHECK)' && $(GO) run . "$$root/client"); \
	else \
		echo "apicheck: no published API at hand, nothing compared"; \
	fi
