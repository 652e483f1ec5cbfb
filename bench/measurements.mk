# The benchmarks and measurements. The Makefile in the root includes this file, so run make there.

BENCH     ?= .
BENCHPKGS ?= ./...

.PHONY: arbiter-table
arbiter-table: ## measure how processes without disks heal through an arbiter in PostgreSQL (Linux, 6 minutes; ARGS=flags)
	$(GO) -C $(STORES) test -vet=off -count=1 -v -timeout 30m -run '^TestHealing$$' . -servers -arbiter.table $(ARGS)

.PHONY: row-jobs
row-jobs: ## run a job for each of 5 000 rows on three processes, through a rollout and a kill -9 (Linux, PostgreSQL, 2 minutes)
	RAFTLOCK_LONG=1 $(GO) -C $(STORES) test -vet=off -count=1 -v -run '^TestLongRowsInProcesses$$' . -servers

.PHONY: one-call-table
one-call-table: ## the same and more, with embed.Run, no setting and a network namespace for each instance (root, 15 minutes)
	@if [ "$$(id -u)" != 0 ]; then echo "skipped: network namespaces need root"; else \
		$(MAKE) arbiter-table ARGS='-arbiter.hosts -exec "unshare --net env RAFTLOCK_OWN_NETWORK=1" $(ARGS)'; fi

.PHONY: bucket-table
bucket-table: ## the main rows of one-call-table with a bucket as the arbiter (root; S3=minio or weed, from PATH; 4 minutes)
	$(GO) -C $(STORES) test -vet=off -count=1 -v -timeout 30m -run '^TestHealingWithABucket$$' -exec "unshare --net env RAFTLOCK_OWN_NETWORK=1" . \
		-arbiter.hosts -arbiter.bucket $(or $(S3),minio) $(ARGS)

.PHONY: arbiter-cost
arbiter-cost: ## measure the arbiter's writes and bytes a day in PostgreSQL and MariaDB (Linux, 24 minutes)
	$(GO) -C $(STORES) test -vet=off -count=1 -v -timeout 40m -run '^TestArbiterCost$$' . -servers -arbiter.cost 5m

.PHONY: work-cost
work-cost: ## count what jobs and Once write to PostgreSQL, MariaDB and a bucket, in virtual time (Linux, 3 minutes)
	$(GO) -C $(STORES) test -vet=off -count=1 -v -run '^TestCostOfFinishedWork$$' . -servers -arbiter.work

.PHONY: bench
bench: ## run the benchmarks (BENCH=regexp, BENCHPKGS=packages)
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem $(BENCHPKGS)

.PHONY: sizing
sizing: ## measure memory, disk, restart and failover from a small table to a million locks or waiters (Linux, minutes; BENCH=regexp)
	$(GO) test -vet=off -p 1 ./tests/join ./tests/e2e -run '^$$' -bench '^BenchmarkSizing$$/$(BENCH)' -benchtime 1x -timeout 0

.PHONY: idle
idle: ## measure the traffic of an idle cluster, in a network namespace of its own (Linux, a minute)
	$(GO) test -vet=off ./tests/join -run '^$$' -bench '^BenchmarkIdleTraffic$$' -benchtime 1x -exec $(CURDIR)/scripts/own-network.sh

.PHONY: many-jobs
many-jobs: ## measure 10 000 jobs that are due together, in virtual time and with processes (an idle machine, minutes)
	RAFTLOCK_LONG=1 RAFTLOCK_MEASURE=1 $(GO) test -v -p 1 -count=1 -timeout 30m ./schedule ./tests/jobs -run 'DueTogether|TenThousandJobs'

.PHONY: explore
explore: ## measure how testcluster.Explore finds planted bugs, and run the corrected services with 1000 seeds (40 minutes)
	RAFTLOCK_MEASURE=1 $(GO) test -v -count=1 -timeout 3h ./testcluster -run '^TestMeasureExplore' -bench '^BenchmarkExplore$$' -benchtime 1x

.PHONY: explore-large
explore-large: ## measure how Explore finds planted bugs in services with 10, 100 and 1 000 statements (RUNS=20 for each; 20 minutes)
	RAFTLOCK_MEASURE=1 $(GO) -C $(STORES) test -v -count=1 -timeout 6h -run '^TestMeasureExploreLargeServices$$' . -explore.runs $(or $(RUNS),20)

.PHONY: explore-stores
explore-stores: ## the same on SQLite, PostgreSQL and Redis (RUNS=20 for each bug, FIX_SEEDS=300 for each fix; two hours)
	$(GO) -C $(STORES) test -v -count=1 -cpu 1 -timeout 6h -run '^TestExplore' . -servers -explore.runs $(or $(RUNS),20) -explore.seeds $(or $(FIX_SEEDS),300)
	$(GO) -C $(STORES) test -run '^$$' -bench '^BenchmarkExplore$$' -benchtime 1x . -explore.seeds 30

# bench is a module of its own, so that nobody depends on the systems that it measures.
.PHONY: compare
compare: ## measure against etcd, hashicorp/raft and Redis, and rewrite docs/reference/benchmarks.md (20 minutes; ARGS=flags)
	$(GO) -C bench run . -docs ../docs $(ARGS)

.PHONY: ordinary
ordinary: ## measure a lock at ordinary rates, beside its bare messages and Redis (Linux, 5 minutes; ARGS=flags)
	$(GO) -C bench run -exec $(CURDIR)/scripts/own-network.sh ./ordinary $(ARGS)

.PHONY: features
features: ## count what reads, Once, HTTP, idle leaders and jobs cost beside a job, a leader and an open page (Linux, 3 minutes; ARGS=flags)
	$(MAKE) ordinary ARGS='-systems raftlock -loads idle+bare,300+bare,idle,300,300+read,300+done,300+http,idle+leaders,idle+jobs $(ARGS)'

.PHONY: interfaces
interfaces: ## time a lock through each interface, beside Redis and etcdctl, and print the table (Linux, 3 minutes; ARGS=flags)
	@$(GO) -C bench run ./interfaces $(ARGS)

.PHONY: diskless
diskless: ## measure with an arbiter and data in memory, beside Redis, hashicorp/raft and etcd (Linux, 6 minutes; ARGS=flags)
	$(GO) -C bench run . -dir /dev/shm -parts rates -workers 1,64,256 -refusers 0 -rounds 5 \
		-systems join,arbiter,arbiter-follower,arbiter-remote,redis-volatile,hashicorp,etcd $(ARGS)

.PHONY: requests
requests: ## measure whole requests on PostgreSQL, beside advisory locks and a table of leases (Linux, 7 minutes; ARGS=flags)
	$(GO) -C bench run ./requests $(ARGS)

.PHONY: busy-host
busy-host: ## measure what a traffic spike in the service does to its locks, beside Redis and 30c7e726 (40 minutes; ARGS=flags)
	$(GO) -C bench run ./busyhost -against 30c7e726 -parallel 4 $(ARGS)
