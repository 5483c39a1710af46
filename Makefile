# Most targets need Go and make only; the others say what they need.
export CGO_ENABLED = 0
GO      ?= go
SEEDS   ?= 1000
TIME    ?= 1m
DATA    ?= ./data
SOAK    ?= 15m
PKG     ?= ./...
JOBS    ?= 5
COMMIT  ?= $(shell test -e .git && git describe --always --dirty --abbrev=12 --exclude "*" 2>/dev/null)
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)

TAGS  = browser packages chaos kcat outside conform differential kafkatools loads soak compat stores installs
CHAOS = $(GO) test -timeout 0 -count=1 -v -tags chaos ./localstack/chaos

# What takes long in one goroutine: the race detector would spend minutes, and could find nothing.
SERIAL_PACKAGES = ingest/group|ingest/txn
SERIAL_TESTS    = TestCrashBeforeEveryOperation|TestPlantedBugs|TestRandomOperations|TestStateDoesNotGrowWithSegments|TestPlantedBugsAreFound|TestPlantedBugsOfReplaysAreFound|TestSimulatedCommits|TestSimulatedTablesThatOutliveTheirTopic|TestPlantedBugsOfOutlivingTablesAreFound|TestAnHourOfAMonthIsASmallPart|TestMetadataStaysFlatOverAYear

# These take longest, so they start first. Most of the simulator runs at a low priority, in the time that the others leave.
LONGEST = ./localstack/sim ./localstack/faults ./localstack/stranger ./metadata/embedded ./cmd/broker

.DEFAULT_GOAL := help
.PHONY: help build run demo packages pictures fmt clean \
  release-check vet lint cross compat test race cover sim lives fuzz check stores failover tables browser alerts check-packages installs \
  conform kafka-tools apps exactly-once mirror differential bulk compaction \
  chaos availability disks upgrade elastic soak transactions \
  bench stages loads history growth

##@ Build and run

help: ## list the targets
	@awk -F':.*## ' '/^##@/{printf "\n%s\n", substr($$0, 5)} /^[a-z-]+:.*## /{printf "  %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/thermocline
	$(GO) build -trimpath -ldflags "-s -w -X main.commit=$(COMMIT)" -o bin/thermocline ./cmd/thermocline

run: build ## start the local stack: etcd, an S3 store and three brokers in one process; DEMO=1: with real data
	./bin/thermocline dev --data-dir $(DATA) $(if $(DEMO),--demo)

demo: build ## publish a real event file, kill a broker, replay it byte for byte (needs kcat)
	@command -v kcat >/dev/null || { echo "make demo needs kcat: install it (Debian: apt-get install kcat)"; exit 1; }
	./localstack/demo/demo.sh ./bin/thermocline

packages: ## .deb, .rpm, image, Helm chart and bill of materials in dist/: make packages [ARCH=amd64,arm64] [MAINTAINER='Name <address>']
	rm -rf dist
	$(GO) run -C cmd/packager . -time $(SOURCE_DATE_EPOCH) -commit "$(COMMIT)" $(if $(ARCH),-arch $(ARCH)) $(if $(MAINTAINER),-maintainer "$(MAINTAINER)")

pictures: ## each page of the console light, dark and on a phone in bin/pictures, and the manual's again
	mkdir -p bin/pictures
	$(GO) test -timeout 20m -count=1 -tags browser ./localstack/browser -skip /many -args -pictures='$(CURDIR)/bin/pictures'
	for p in cmd/console/pictures/*; do cp bin/pictures/$${p##*/} $$p; done

fmt: ## format the code
	gofmt -w $$(git ls-files '*.go')

clean: ## remove what builds and local runs leave
	rm -rf bin dist bench-results chaos-results

##@ Test

# As `make build` has it: else all is compiled a second time.
release-check: export GOFLAGS := $(shell $(GO) env GOFLAGS) -trimpath
release-check: ## what .ci/run has no time for, and a release must pass too (needs what these targets need): cross, race, fuzz, stores, tables, browser, apps, installs
	$(MAKE) cross
	$(MAKE) race
	./.ci/fuzz 2000x wal wal/batch wal/transport wal/shard tiering/format ingest/wire ingest/login ingest/group ingest/partition ingest/txn ingest/accord metadata/schema tiering/iceberg
	$(MAKE) stores STORES=minio
	$(MAKE) tables
	$(MAKE) browser QUICK=1
	$(MAKE) apps APPS=mirrormaker
	$(MAKE) installs INSTALLS=deb

vet: ## vet the code
	$(GO) vet -tags "$(TAGS)" ./...

# Nothing of it is run, so the compiler need not optimize.
cross: UNOPTIMIZED = -gcflags='all=-N -l -dwarf=false'
cross: export GOGC = 400
cross: ## compile and vet for macOS and Linux on arm64, and compile the binary for Windows
	for os in darwin linux; do GOOS=$$os GOARCH=arm64 $(GO) vet $(UNOPTIMIZED) $$($(GO) list ./... | grep -vE '/localstack/(hosts|chaos)$$') || exit 1; done
	for target in darwin/arm64 linux/arm64 windows/amd64; do GOOS=$${target%/*} GOARCH=$${target#*/} $(GO) build $(UNOPTIMIZED) -ldflags="-s -w" -o /dev/null ./cmd/thermocline || exit 1; done

lint: ## golangci-lint on the Go files that are newer than the release f4d1283; ruff and mypy on such Python files
	TAGS="$(TAGS)" ./.ci/lint

# Clusters mostly wait, so more tests run at once than a small machine has cores. The tests use what
# `build` has compiled, and its binary. GOGC spares the compiler and the tests most of their collections.
test: export GOGC = 400
test: export THERMOCLINE_BINARY ?= $(CURDIR)/bin/thermocline
test: build ## all Go tests: units, formats, crash tests, simulator, brokers as real processes; JOBS=5 packages at a time
	$(GO) test -trimpath -vet=off -timeout 20m -p $(JOBS) -parallel 4 $(if $(filter ./...,$(PKG)),$(LONGEST)) $(PKG)

# The slowest packages come first, so that none runs alone at the end. On a slow core, ./index takes over 20 minutes.
race: RACE_ALL   = ./index/... ./tiering ./ingest/... ./wal/... ./tiering/format/... ./cmd/config/...
race: RACE_QUICK = ./ingest ./wal ./ingest/fetch ./wal/transport ./index/internal/... ./ingest/produce ./ingest/coordinator
race: ## the race detector on the packages without etcd and S3 (needs a C compiler); QUICK=1: the broker's request path and its log
	CGO_ENABLED=1 $(GO) test -race -timeout 45m -skip '^($(SERIAL_TESTS))$$' \
	  $$($(GO) list $(if $(QUICK),$(RACE_QUICK),$(RACE_ALL)) | grep -vE '/($(SERIAL_PACKAGES))$$')

cover: ## statement coverage by package
	$(GO) test -timeout 20m -cover $(PKG)

sim: ## the simulator alone: make sim SEEDS=100000
	$(GO) test -timeout 24h -count=1 ./localstack/sim -run TestSeeds -args -sim.seeds=$(SEEDS)
	$(GO) test -timeout 24h -count=1 ./localstack/sim -run 'TestMoves|TestTransactions|TestShares' -args -sim.shares=$$(($(SEEDS) / 10 + 24)) -sim.moves=$$(($(SEEDS) / 10 + 24)) -sim.transactions=$$(($(SEEDS) / 10 + 30))

# The tests collect garbage seldom, so thousands of lives in one process would else take over 20 GB.
lives: export GOMEMLIMIT = 6GiB
lives: ## random histories of a cluster with restores, replays and recoveries, against what was acknowledged: make lives [SEEDS=2000] [SEED=n]
	$(GO) test -timeout 24h -count=1 $(if $(SEED),-v) ./localstack/lives -args $(if $(SEED),-lives.first=$(SEED) -lives.seeds=1 -lives.copies=1 -lives.sites=1 -lives.manysites=1 -lives.steps,-lives.seeds=$(SEEDS) -lives.harmed=$$(($(SEEDS) / 100 + 1)) -lives.copies=$$(($(SEEDS) / 10 + 1)) -lives.sites=$$(($(SEEDS) / 10 + 1)) -lives.manysites=$$(($(SEEDS) / 4 + 1)))

fuzz: ## every fuzz target for TIME each (default 1m)
	./.ci/fuzz $(TIME)

check: ## what `test` cannot do with Go alone: strace on live brokers, kcat, the demo
	@for tool in strace kcat; do command -v $$tool >/dev/null || { \
	  echo "make check needs $$tool: install it (Debian: apt-get install $$tool)"; exit 1; }; done
	$(GO) test -timeout 20m -count=1 -tags kcat -run Kcat ./ingest ./cmd/thermocline
	$(GO) test -timeout 20m -count=1 -tags outside ./localstack/outside/...

stores: ## the store's contract and a cluster's life on real stores (needs micromamba, or minio, mc and weed; Java 17, Maven and kcat; for ceph its packages): make stores [STORES=minio,minio@2024.02.06,seaweedfs,ceph] [LONG=1]
	STORES="$(STORES)" $(GO) test -timeout 60m -count=1 -v -tags stores $(if $(LONG),,-skip 'TestCopyKeepsUp|TestMoveAndGetBack') ./localstack/stores

failover: ## every client library through a sudden and a planned failover, and all commands of docs/second-site.md (needs what `stores` does, and Python): make failover [CLIENTS=java3,sarama,…]
	CLIENTS="$(or $(CLIENTS),all)" $(GO) test -timeout 60m -count=1 -v -tags stores -run 'TestFailOverAndBack|TestMoveAndGetBack' ./localstack/stores

tables: ## query engines answer generated filters on generated tables, and read tables after faults and a restore (needs Python; for Spark also Java 17 and Maven, for Trino Maven and Java 24 or later as JAVA_HOME): make tables [SEED=n] [ENGINES=duckdb,pyiceberg,clickhouse,datafusion,iceberg-rust,spark,trino] [MOVE_TO=seaweedfs]
	SEED="$(SEED)" ENGINES="$(ENGINES)" MOVE_TO="$(MOVE_TO)" $(GO) test -timeout 30m -count=1 -v -tags stores $(if $(findstring spark,$(ENGINES)),,-skip TestSpark) ./localstack/tables

compat: ## against every release, built from the git history: its data after an upgrade, going back, its commands, settings, routes, metrics and Go names
	$(GO) test -timeout 30m -count=1 -parallel 3 -v -tags compat ./localstack/compat

browser: ## the console in a real browser, with a check of accessibility (needs chromium); QUICK=1: one look of each page, few topics
	$(GO) test -timeout 20m -count=1 -v -tags browser $(if $(QUICK),-short) ./localstack/browser

alerts: ## the alerts by promtool, then alerts and dashboards against a cluster with faults (needs prometheus); QUICK=1: promtool alone
	@command -v promtool >/dev/null || { echo "make alerts needs promtool: install it (Debian: apt-get install prometheus)"; exit 1; }
	cd deploy/prometheus && promtool check config prometheus.yml && promtool test rules alerts_test.yml
	$(if $(QUICK),,$(CHAOS) -run TestAlertsFire)

check-packages: packages ## lint, install, run and rebuild them, without Docker (as root; it names the tools that it needs)
	$(GO) vet -C cmd/packager .
	$(GO) test -timeout 30m -count=1 -v -tags packages ./localstack/packages

installs: packages ## follow the manual with the .deb under systemd, with Compose and on Kubernetes, in namespaces without a route out (as root, on Debian; Kubernetes needs micromamba): make installs [INSTALLS=deb,compose,kubernetes]
	INSTALLS="$(INSTALLS)" $(GO) test -trimpath -timeout 2h -count=1 -v -tags installs ./localstack/internal/installs

##@ Kafka and its clients

conform: ## real Kafka clients in other languages: make conform [CLIENTS=java4,kcat,…] [BOOTSTRAP=host:port] [AGAINST=kafka]
	CLIENTS="$(CLIENTS)" SCENARIOS="$(SCENARIOS)" BOOTSTRAP="$(BOOTSTRAP)" AGAINST="$(AGAINST)" PARALLEL="$(PARALLEL)" \
	  $(GO) test -timeout 55m -count=1 -v -tags conform -run TestConform ./localstack/conform

kafka-tools: ## Apache Kafka's command-line tools, Streams and Connect against three brokers (needs Java 17 and Maven)
	$(GO) test -timeout 30m -count=1 -v -tags kafkatools -skip TestApps ./localstack/kafkatools

apps: ## MirrorMaker 2, Flink, Spark and Debezium, each while a broker is killed; Debezium's tables against PostgreSQL's, and after random DDL against MariaDB's too; Flink's late records in a replay against Kafka's (needs Java 17, Maven and, for Debezium, PostgreSQL, MariaDB and Python): make apps [APPS=mirrormaker,way-out,flink,flink-replay,spark,debezium,debezium-tables,debezium-ddl] [SEED=n]
	APPS="$(APPS)" SEED="$(SEED)" $(GO) test -timeout 60m -count=1 -v -tags kafkatools -run TestApps ./localstack/kafkatools

exactly-once: ## Streams, Connect, a Java job and 64 sources with exactly-once guarantees while brokers are killed and paused: make exactly-once [SOAK=15m]
	THERMOCLINE_SOAK=$(SOAK) $(GO) test -timeout 24h -count=1 -v -tags kafkatools -run 'TestStreamsCountsOnce|TestConnectCopiesOnce|TestJavaJobCopiesOnce|TestManySourcesCopyOnce' ./localstack/kafkatools

mirror: ## move in from Apache Kafka under load, with a Java consumer group that changes its address; with Kerberos and quotas; with random pauses, against what each group gets from Kafka (needs Java 17, Maven and MIT Kerberos): make mirror [SEED=n] [STORIES=24]
	$(GO) test -timeout 24h -count=1 -parallel 6 -v -tags kafkatools -run '$(if $(SEED),,TestMovingInFromKafka|)TestMirrorWithRandomPauses' ./localstack/faults \
	  -args -mirror.seeds=$(or $(STORIES),$(if $(SEED),1,24)) $(if $(SEED),-mirror.first=$(SEED))

differential: ## the same random requests to Apache Kafka and to us, answers compared (needs Java 17 and Maven): make differential [SEED=n] [STEPS=n]
	DIFFERENTIAL_SEED="$(SEED)" DIFFERENTIAL_STEPS="$(STEPS)" \
	  $(GO) test -timeout 30m -count=1 -v -tags differential -run TestDifferential ./localstack/differential

bulk: ## 5,000 topics created, altered and deleted in one request each, beside Apache Kafka's times (needs Java 17 and Maven)
	$(GO) test -timeout 20m -count=1 -v -tags differential -run TestBulk ./localstack/differential

compaction: ## the same random logs through Apache Kafka's log cleaner and ours, what is left compared (needs Java 17 and Maven): make compaction [SEED=n]
	DIFFERENTIAL_SEED="$(SEED)" $(GO) test -timeout 30m -count=1 -v -tags differential -run TestCompaction ./localstack/differential

##@ Faults, for minutes or hours

chaos: ## a seeded schedule of all faults against real clients, histories checked: make chaos [FOR=5m] [SEED=n] [FAULTS=kill,mute,…] [STORE=minio] [TABLES=1]
	$(GO) test -count=1 -tags chaos ./localstack/hosts
	STORE="$(STORE)" $(CHAOS) -run TestChaos -args -for=$(or $(FOR),5m) $(if $(SEED),-seed=$(SEED)) -faults=$(FAULTS) $(if $(TABLES),-tables)

availability: ## etcd away, then the store away until the log is full; brokers that half work (needs kcat): make availability [FOR=10m] [SEED=n]
	$(CHAOS) -run TestAvailable -args -for=$(or $(FOR),10m) $(if $(SEED),-seed=$(SEED))

disks: ## brokers on volumes that are full, read-only, frozen or fail, and what thermocline doctor says of them
	$(CHAOS) -run TestDisks

upgrade: ## rolling upgrade and rolling restart without an error for clients (needs git and kcat): make upgrade FROM=revision [SEED=n]
	@git cat-file -e '$(FROM)^{commit}' || { echo "name the older revision: make upgrade FROM=f4d1283"; exit 1; }
	rm -rf bin/older && mkdir -p bin/older && git archive '$(FROM)' | tar -x -C bin/older
	$(MAKE) -C bin/older build
	$(CHAOS) -run TestRollingUpgrade -args -older='$(CURDIR)/bin/older/bin/thermocline' $(if $(SEED),-seed=$(SEED))

elastic: ## from three brokers to six and back under franz-go, Java and kcat; partitions move while brokers die; 2,000 simulated worlds of moves
	$(GO) test -timeout 20m -count=1 -v -tags soak -run 'TestFromThreeToSixBrokers|TestGrowingBesideADistantStore|TestGrowingUnderJavaAndLibrdkafka|TestMovesWhileBrokersDie|TestLossJustAfterAMove' ./localstack/faults
	$(GO) test -timeout 30m -count=1 -v -run TestSimulatedMoves ./ingest/move -worlds 1000 -seed $$(date +%s)

soak: ## records, topics and objects come and go while brokers die and the store fails: make soak [SOAK=15m]
	THERMOCLINE_SOAK=$(SOAK) $(GO) test -timeout 24h -count=1 -v -tags soak -run TestObjectsComeAndGo ./localstack/faults

transactions: ## transactional producers and a consume-transform-produce job while brokers die: make transactions [SOAK=15m]
	THERMOCLINE_SOAK=$(SOAK) $(GO) test -timeout 24h -count=1 -v -tags soak -run 'TestTransactionsWhileBrokersDie|TestTransactionsAfterALoss' ./localstack/faults

##@ Measure

bench: build ## print the table of figures; QUICK=1: in minutes; PEER=kafka adds Apache Kafka's column, after a warm-up of minutes (needs Java 17 and Maven); BENCHFLAGS='--only replay:' chooses rows
	./bin/thermocline bench $(if $(QUICK),--quick) $(if $(PEER),--peer $(PEER)) $(BENCHFLAGS)

stages: build ## each serial stage of the data path alone, and acknowledgements from memory beside slow syncs (Linux)
	TMPDIR=/dev/shm $(GO) test -trimpath -p 1 -run xxx -bench 'Commit/1024KiB' ./wal
	$(GO) test -trimpath -p 1 -run xxx -bench 'Benchmark(ProduceLarge|FetchHot|PrepareApply|CheckPayload|Seal|CatchUp)$$' ./ingest ./ingest/partition ./tiering ./wal
	$(GO) test -trimpath -run xxx -bench 'Bulk/1024KiB' ./wal/transport
	$(GO) test -trimpath -run xxx -bench History -cpu 1 ./ingest/upkeep/tables
	THERMOCLINE_BINARY=$(CURDIR)/bin/thermocline $(GO) test -trimpath -run xxx -bench AcksFromMemory -benchtime 1x ./localstack/bench

loads: ## a thousand members and groups, ten readers, a bucket of 10 TB restored: minutes, with figures
	$(GO) test -timeout 40m -count=1 -v -tags loads ./localstack/loads
	$(GO) test -timeout 10m -count=1 -v -tags loads -run 'TestColdConsumersStayWithinMemory|TestManyPartitionsAreRestored' ./localstack/faults
	$(GO) test -timeout 10m -count=1 -v -tags loads -run TestMadeUpGroups ./localstack/stranger

growth: ## from 3 to 6 to 12 brokers with slow links, under all the load that they take; then to 100 in simulations: a quarter of an hour: make growth [SEED=n]
	$(CHAOS) -run TestGrowth -args $(if $(SEED),-seed=$(SEED))
	$(GO) test -count=1 -v -run 'TestOneTopicUsesNewBrokers|TestDoublingUpToAHundredBrokers' -bench Growth ./metadata/controller ./ingest/move

history: ## what a GB of records costs in the store, and what a shard becomes after up to a million segments (BENCH=Merge or History/segments=1000$$): up to half an hour
	$(GO) test -run xxx -bench '$(or $(BENCH),Merge|History)' -benchtime 1x -timeout 2h ./localstack/bench
