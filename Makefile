# Every command a person or CI runs. `make help` lists them.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# Releases are built without cgo, and so are the tests. Only the race detector needs it.
export CGO_ENABLED := 0
race: export CGO_ENABLED := 1
# Nor do they have the tables for debuggers, which take time to compile and link. Stack traces and profiles do not use them.
NO_DWARF := -gcflags=all=-dwarf=false
export GOFLAGS := $(strip $(NO_DWARF) $(filter-out $(NO_DWARF),$(shell go env GOFLAGS)))

# Tools are pinned in their own module, so that go.mod stays free of them.
TOOL := go tool -modfile=.ci/tools/go.mod

# Settings, all of which can be given on the command line.
ARGS     ?=
PKG      ?= ./...
FUZZTIME ?= 10000x
COUNT    ?= 10
SEEDS    ?= 20
FIRST    ?= 1
KILLS    ?= 20
ALL      ?= 10
SEED     ?= 1
MINUTES  ?= 3
BENCH    ?= .
OLD      ?= bin/bench-old.txt
NEW      ?= bin/bench.txt
BENCHTIME ?= 100ms
ROUNDS   ?= 3
SCALE    ?= 1
OUT      ?= bin/bench-compare.md
RELEASE  ?= $(RELEASES)
SHUFFLE  ?= 1
SOAK_SEEDS ?= 20
SOAK_KILLS ?= 3
SOAK_ALL   ?= 2

# The stages of `make ci` and `make soak`, in order. STAGES="a b" runs only those.
CI_STAGES := vet lint test
CI_STAGES += ci-sim ci-race ci-kills ci-differential ci-conformance

SOAK_STAGES := soak-test race planted fuzz soak-sim
SOAK_STAGES += soak-kills soak-full-disks soak-chaos upgrade soak-differential conformance

# Most tests wait for timers, so more of them run at once than there are cores, and the slowest packages start first.
PACKAGES_AT_ONCE ?= 4
TEST_FLAGS := -count=1 -shuffle=$(SHUFFLE) -timeout 20m -p $(PACKAGES_AT_ONCE) -parallel 6
SLOWEST := ./testenv/internal/integration ./replication ./cmd/node ./cmd/holdfast
# Dozens of test nodes share one disk, and would elect new leaders whenever it stalls. They use memory if there is enough.
IN_MEMORY := .ci/in-memory
# Packages that CI runs under the race detector. Those that link Pebble or nats-server take minutes to compile for it, and are
# left to `make race`.
CONCURRENT := $(addprefix ./cmd/node/internal/,monitor secret task) ./discovery
CONCURRENT += $(addprefix ./ingress/internal/,accounts engine metaapi pullwatch republish request scope)
CONCURRENT += ./replication/transport/... ./storage/disk ./storage/seglog
# Sweeps in those packages that repeat one path with many inputs. Only `make race` runs them under the detector.
SWEEPS := AtEach|AfterEvery|BitFlips|BitRot|BatchModel|StartCost|NothingIsLeft|NothingIsWrittenAfter|OldFilePutBack
SWEEPS := $(SWEEPS)|RebuildBehindDamage|InstallGoesOnAfter|RefusingFollower|TailOfADeposed|IsReplaced|TestSim|Random|MatchAModel
# Packages that only drive processes of their own: the race detector would watch nothing but the driver.
NORACE := /(testenv/(bench|chaos|jepsen|process)|cmd/holdfast/internal/demo)(/|$$)

# Runs a command that may mount without being root, and whose mounts end with it. Until then it holds on to those of
# others: a power cut of `make chaos` at the same time waits for it.
OWN_MOUNTS := unshare --map-root-user --mount

.PHONY: help run cluster demo test race lint fmt vet arch ci soak fuzz bench benchcmp bench-compare bench-failover bench-smoke \
	conformance differential chaos kills chaos-power full-disks upgrade crash sim planted jepsen-compare security console-test vuln clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' Makefile

## Run it.

run: bin/holdfast ## one node on port 4222, data in ./data (ARGS="--listen …")
	exec bin/holdfast serve $(ARGS)

cluster: bin/holdfast ## three nodes that find each other by gossip, data in ./data/cluster; Ctrl-C stops them
	exec bin/holdfast cluster local $(ARGS)

demo: bin/holdfast ## three nodes under load, two leaders killed with SIGKILL; counts what was lost (about a minute)
	exec bin/holdfast demo $(ARGS)

.PHONY: bin/holdfast
bin/holdfast:
	go build -o $@ ./cmd/holdfast

PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

.PHONY: dist cross ci-cross
dist: ## release archives, the npm tarball, the wheel and their checksums, into bin/dist (PLATFORMS=linux/amd64)
	@.ci/dist $(PLATFORMS)

SOAK_STAGES += cross
cross: ## compile for every release platform
	@.ci/dist --check $(PLATFORMS)

# These two cover both systems and both architectures.
ci-cross:
	$(MAKE) cross PLATFORMS="linux/amd64 darwin/arm64"

# The commits of all releases, oldest first: 0.1.0, 0.2.0, 0.3.0, 0.4.0.
RELEASES := 712a4be 1cea2d1 014a114 57e384f0

CI_STAGES += apidiff
.PHONY: apidiff
# 0.1.0 is left out: 0.2.0 changed four of its constants, and made two structs incomparable.
apidiff: ## the exported Go API is compatible with that of every release from 0.2.0 on
	@.ci/apidiff $(filter-out $(firstword $(RELEASES)),$(RELEASES))

CI_STAGES += deploy-check
.PHONY: deploy-check
deploy-check: ## docs/deploy with the real tools (needs promtool, systemd-analyze and docker-compose)
	@.ci/deploy

## Test it.

# Fewer garbage collections save compilers, linters and tests about a seventh of their time.
vet lint test ci-race: export GOGC ?= 300
test: ## the fast tests, shuffled (PKG=./storage/...; SOAK=1 adds the long ones)
	@# Compile first. Compilers that run beside the tests starve their clusters, which then elect new leaders.
	go list -test -export $(PKG) >/dev/null
	$(IN_MEMORY) go test -vet=off -exec "'$(CURDIR)/.ci/test-priority'" $(TEST_FLAGS) $(if $(filter ./...,$(PKG)),$(SLOWEST)) $(PKG)
	$(if $(filter ./...,$(PKG)),$(call in_modules,testenv/lazyfs clients/go clients/go/otel,go test $(TEST_FLAGS) ./...))

race: ## the tests under the race detector, but for those that only drive processes
	SHUFFLE=$(SHUFFLE) $(IN_MEMORY) .ci/race $$(go list $(PKG) | grep -vE '$(NORACE)')

# The other Go modules that are vetted and linted.
MODULES := clients/go clients/go/otel docs/examples/go testenv/clients testenv/lazyfs testenv/bench/peerbench
in_modules = for module in $(1); do (cd $$module && $(2)) || exit; done

vet: ## go vet
	go vet $(PKG)
	$(if $(filter ./...,$(PKG)),$(call in_modules,$(MODULES),go vet ./...))

lint: ## golangci-lint, as .golangci.yml says
	$(TOOL) golangci-lint config verify
	$(TOOL) golangci-lint run --allow-parallel-runners $(PKG)
	$(if $(filter ./...,$(PKG)),lint=$$($(TOOL) -n golangci-lint) && \
	  $(call in_modules,$(filter-out testenv/lazyfs,$(MODULES)),"$$lint" run --allow-parallel-runners))

fmt: ## format the tree (gofumpt, import order)
	$(TOOL) golangci-lint fmt

arch: ## imports, package comments, README links
	go test -count=1 -run '^TestArch' ./testenv

fuzz: ## every fuzz target for FUZZTIME (ONLY=regexp)
	@FUZZTIME=$(FUZZTIME) .ci/fuzz

crash: ## crash clones after every step of log, state, snapshot and restore
	go test -count=1 -timeout 15m -run 'Crash|Install|Recover' ./storage/seglog ./storage ./replication ./replication/internal/snapshot

sim: ## clusters in virtual time (SEEDS=500, FIRST=1; SEED=n replays one)
	SEEDS=$(SEEDS) FIRST=$(FIRST) go test -count=1 -timeout 90m -run '^TestSim$$' ./replication

planted: ## builds with a planted fault must be caught
	go test -count=1 -tags planted_nosync -run '^TestPlanted' ./storage/seglog
	go test -count=1 -tags planted_noflush -run '^TestPlanted' ./storage
	go test -count=1 -tags planted -run '^TestPlanted' ./replication ./ingress
	go test -count=1 -tags planted_earlyack -run '^TestPlanted' ./ingress/plan
	go test -count=1 -tags planted_nosync -timeout 5m -run '^TestPlanted' ./testenv/chaos ./testenv/internal/ledger

chaos: ## real processes under every kind of fault, histories judged (SEED= MINUTES= ARGS="--nemesis kill,part")
	go run ./testenv/jepsen/cmd/jepsen --system holdfast --seed $(SEED) --minutes $(MINUTES) $(ARGS)

.PHONY: chaos-jobs
chaos-jobs: ## the same with job queues and the Go library's steps, under kills, power cuts and partitions (SEED= MINUTES=)
	$(MAKE) chaos ARGS="--jobs --library --nemesis kill,kill-all,power,power-all,part,part-kill $(ARGS)"

SOAK_STAGES += chaos-scale
.PHONY: chaos-scale
SCALING := scale-out,scale-in,crash
chaos-scale: ## seven nodes with three copies, which join, leave and lose power while streams move (SEED= MINUTES=)
	$(MAKE) chaos ARGS="--nodes 7 --copies 3 --jobs --rate 100 --disk none --tags powerloss --nemesis $(SCALING) --must-run all $(ARGS)"

kills: ## kills only: KILLS of the leader, ALL of everybody
	KILLS=$(KILLS) ALL=$(ALL) go test -count=1 -v -timeout 80m -run '^TestNothingAckedIsLostByKills$$' ./testenv/chaos

chaos-power: ## the same to a build in which SIGKILL is a power cut: what was not synced is lost (KILLS= ALL=)
	KILLS=$(KILLS) ALL=$(ALL) go test -count=1 -v -timeout 80m -run '^TestNothingAckedIsLostByPowerCuts$$' ./testenv/chaos

full-disks: ## real processes with the default settings, each on a tmpfs that gets full (Linux; 4 GiB of memory)
	TMPFS=1 go test -count=1 -v -timeout 20m -exec '$(OWN_MOUNTS)' -run '^TestTmpfs' ./testenv/chaos

upgrade: ## build each release from git history and upgrade a running cluster of it (RELEASE=commit; RECORD=1 keeps its fixture)
	RELEASE="$(RELEASE)" go test -count=1 -v -timeout 20m ./testenv/internal/upgrade

conformance: ## nats.go's suites against Holdfast, by testenv/conformance/expected.tsv (CORE=1, ARGS="-run X -jobs 4")
	cd testenv/conformance && go vet ./... && go test -count=1 ./... && \
	  go run ./cmd/conformance $(if $(CORE),-core) $(ARGS)

VENV := $(CURDIR)/.cache/venv
JS_MODULES := clients/js/node_modules/.package-lock.json

.PHONY: packages
packages: $(JS_MODULES) clients-python ## the npm tarball and the wheel, into bin/dist (needs Node and Python)
	mkdir -p bin/dist && rm -f bin/dist/*.tgz bin/dist/*.whl
	cd clients/js && npm pack --silent --pack-destination ../../bin/dist
	$(VENV)/bin/python -m build --no-isolation --wheel --outdir bin/dist clients/python | tail -1

CI_STAGES += check-libraries libraries
.PHONY: check-libraries libraries
check-libraries: export PATH := $(VENV)/bin:$(PATH)
check-libraries: $(JS_MODULES) clients-python ## types, linters and unit tests of the TypeScript and Python libraries
	cd clients/js && npm run --silent check && npm test --silent
	cd clients/python && ruff check && ruff format --diff && mypy && pytest -q
	cd docs/examples/python && ruff check --no-cache && ruff format --no-cache --diff && \
	  MYPYPATH=../../../clients/python/src mypy --strict --cache-dir $(VENV)/mypy .
	cd clients/python && ruff check ../../testenv/clients/*.py --config pyproject.toml

libraries: bin/holdfast packages ## the shared suite with every client library (LANGUAGES=go,js; ARGS="-run Map")
	PYTHON=$(VENV)/bin/python $(IN_MEMORY) go test -C testenv/clients -count=1 -parallel 8 -timeout 20m $(ARGS) ./suite

CI_STAGES += clients
SOAK_STAGES += soak-clients
.PHONY: clients clients-python soak-clients
# Django needs Python 3.12 or later. Without one on PATH, it comes from conda-forge.
CONDA_PYTHON := $(CURDIR)/.cache/python/bin/python
DJANGO_PYTHON ?= $(shell python3 -c 'import sys; assert sys.version_info >= (3, 12); print(sys.executable)' 2>/dev/null \
  || echo $(CONDA_PYTHON))
$(CONDA_PYTHON):
	@command -v micromamba >/dev/null || { echo "make: set DJANGO_PYTHON to Python 3.12 or later, or install micromamba" >&2; exit 2; }
	micromamba create --quiet --yes --prefix $(CURDIR)/.cache/python --channel conda-forge python=3.13
clients: bin/holdfast testenv/clients/node_modules/.package-lock.json packages $(filter $(CONDA_PYTHON),$(DJANGO_PYTHON)) ## the nats CLI, nats.js, the manual's examples, Celery and Django against the binary (ARGS="-run CLI")
	go build -C testenv/clients -o $(CURDIR)/bin/nats github.com/nats-io/natscli/nats
	go build -C testenv/clients -o $(CURDIR)/bin/prometheus-nats-exporter github.com/nats-io/prometheus-nats-exporter
	cd testenv/clients && npm run --silent check && PYTHON=$(VENV)/bin/python DJANGO_PYTHON=$(DJANGO_PYTHON) \
	  go test -count=1 -parallel $(if $(SOAK),1,4) -timeout 20m $(ARGS) .
clients-python: $(VENV)/installed ## install the Python packages of the tests (needs Python 3.11 and PyPI)
$(VENV)/installed: testenv/clients/requirements.txt
	python3 -m venv --clear $(VENV)
	$(VENV)/bin/pip install --quiet -r $<
	touch $@
soak-clients:
	$(MAKE) clients SOAK=1

%/node_modules/.package-lock.json: %/package.json %/package-lock.json
	cd $* && npm ci --prefer-offline --include=dev

differential: ## the same calls to Holdfast and to JetStream, answers compared (SEEDS=20, ARGS="-first 7 -v")
	go run ./testenv/differential/cmd/differential -seeds $(SEEDS) $(ARGS)

jepsen-compare: ## the same faults to Holdfast, JetStream and JetStream with sync_interval always; a table (SEED= MINUTES=)
	go run ./testenv/jepsen/cmd/jepsen --system holdfast,default,always --disk lazy-names --seed $(SEED) --minutes $(MINUTES) $(ARGS)

security: ## the part of `make test` about the cluster secret, rejected peers, reloads and the admin listener
	$(IN_MEMORY) go test $(TEST_FLAGS) -run '^TestSecurity' ./cmd/node/... ./cmd/holdfast ./ingress/hub

SOAK_STAGES += hosts
.PHONY: hosts
hosts: ## nodes in network namespaces: scaled, replaced, cut off and killed under load (Linux; logs in bin/_artifacts; ARGS="-run Zone")
	@test "$$(go env GOOS)" = linux || { echo "make hosts: network namespaces need Linux; run it in a Linux VM" >&2; exit 2; }
	@mkdir -p bin
	HOSTS=1 go test -count=1 -v -timeout 60m -artifacts -outputdir $(CURDIR)/bin $(ARGS) ./testenv/hosts

SOAK_STAGES += routine routine-short-leases routine-workers
.PHONY: routine routine-short-leases routine-workers
routine: ## running jobs through deploys, kills, restarts and disk stalls, beside JetStream (ARGS="--kills=1 --deploys=4 --stalls=2")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare routine $(ARGS)
routine-short-leases:
	$(MAKE) routine ARGS="--kinds=consume --ack-wait=5s --deploys=10 --restarts=1 --stalls=2 $(ARGS)"
routine-workers:
	$(MAKE) routine ARGS="--kinds=package,command --no-jetstream --ack-wait=5s --deploys=10 --restarts=1 --stalls=2 $(ARGS)"

SOAK_STAGES += floods
.PHONY: floods
floods: ## real processes under floods of publishes: they stay up, within 1 GiB, and serve others (Linux)
	FLOODS=1 go test -count=1 -v -timeout 15m ./testenv/flood

CI_STAGES += console-test
console-test: bin/holdfast testenv/clients/node_modules/.package-lock.json ## the web console in Chromium; screenshots in bin/console (needs Node)
	rm -rf bin/console testenv/clients/console/_web && cp -R cmd/node/internal/console/web testenv/clients/console/_web
	cp testenv/clients/node_modules/uplot/dist/uPlot.d.ts testenv/clients/console/_web/uplot/uPlot.esm.d.ts
	cd testenv/clients && npm run --silent check-console
	$(IN_MEMORY) go test -C testenv/clients -count=1 $(ARGS) ./console

SOAK_STAGES += soak-console
.PHONY: soak-console
soak-console:
	$(MAKE) console-test SOAK=1

vuln: ## known vulnerabilities (needs the vulnerability database; not part of ci)
	$(TOOL) govulncheck ./...

ci: ## everything a change must pass; fixed seeds (STAGES="lint test")
	@MAKE='$(MAKE)' BACKGROUND='lint apidiff' .ci/stages ci $(or $(STAGES),$(CI_STAGES))

soak: ## the long and the random checks (STAGES="fuzz race"; sizes: docs/contributing/testing.md)
	@MAKE='$(MAKE)' .ci/stages soak $(or $(STAGES),$(SOAK_STAGES))

# Short runs for CI. Their seeds are fixed.
.PHONY: ci-sim ci-race ci-kills ci-differential ci-conformance
ci-sim:
	$(MAKE) sim SEEDS=10
ci-race:
	$(MAKE) race PKG="$(CONCURRENT)" SKIP="$(SWEEPS)"
	CGO_ENABLED=1 go test -C clients/go -race -vet=off -count=1 .
ci-kills:
	$(MAKE) kills KILLS=1 ALL=1
ci-differential:
	$(MAKE) differential SEEDS=3
# One core test publishes 100,000 messages in sequence, and takes a third of the time. The soak runs it.
ci-conformance:
	$(MAKE) conformance CORE=1 ARGS="-skip test.TestJetStreamStreamInfoWithSubjectDetails"

# Runs for `make soak`.
.PHONY: soak-test soak-kills soak-full-disks soak-chaos soak-sim soak-differential ci-full-disks ci-chaos
soak-test:
	$(MAKE) test SOAK=1 SHUFFLE=on PACKAGES_AT_ONCE=2
soak-kills:
	$(MAKE) kills KILLS=$(SOAK_KILLS) ALL=$(SOAK_ALL)
soak-full-disks ci-full-disks: full-disks
# One fault of each kind that needs no right to mount.
SOAK_FAULTS := kill,pause:20s,part:both,bitflip,truncate,member:replaced
soak-chaos ci-chaos:
	$(MAKE) chaos ARGS="--nemesis $(SOAK_FAULTS) --must-run $(SOAK_FAULTS)"
soak-sim:
	$(MAKE) sim SEEDS=$(SOAK_SEEDS)
soak-differential:
	$(MAKE) differential SEEDS=$(SOAK_SEEDS)

## Measure it.

bench: ## Go benchmarks, COUNT runs, into bin/bench.txt (BENCH=regexp BENCHTIME=)
	@mkdir -p bin
	go test -run '^$$' -bench '$(BENCH)' -benchmem -benchtime $(BENCHTIME) -count $(COUNT) -timeout 60m $(PKG) \
	  | tee $(NEW)

benchcmp: ## compare two runs: make benchcmp OLD=a.txt NEW=b.txt
	$(TOOL) benchstat $(OLD) $(NEW)

bench-compare: ## Holdfast against JetStream on this machine, interleaved (ROUNDS= SCALE= OUT= ARGS="--work=ids --systems=holdfast")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare --rounds $(ROUNDS) --scale $(SCALE) --out $(OUT) $(ARGS)

.PHONY: bench-scale
bench-scale: ## 100,000 queues, 10,000,000 messages, a drained queue, ephemeral consumers (ARGS="--work=queues --sizes=0.1")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare scale $(ARGS)

.PHONY: bench-scale-out
bench-scale-out: ## the busiest node's cost per job with three nodes and nine, and pauses while a queue moves (needs what hosts does)
	BENCH_SCALE_OUT=1 $(MAKE) hosts ARGS="-run Measure $(ARGS)"

.PHONY: bench-growth
bench-growth: ## the rate of each workload at ten times its size (ARGS="--work=ids --rounds=1")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare growth $(ARGS)

.PHONY: bench-jobs
bench-jobs: ## job queues: speed beside other job systems, timing, and the cost of a backlog (ARGS="--only=peers")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare jobs $(ARGS)

.PHONY: bench-uplink
bench-uplink: ## the work queue through an external NATS server, beside a direct connection (ARGS="--rounds=3")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare uplink $(ARGS)

bench-failover: ## how long clients pause during transfers, restarts, kills and disk stalls, beside JetStream (ARGS="--events=kill")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare failover $(ARGS)

.PHONY: bench-kv
bench-kv: ## Key-Value, push delivery and message TTLs, beside JetStream (ARGS="--keys=10000 --expiries=0")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare kv $(ARGS)

.PHONY: bench-noisy
bench-noisy: ## how operations on a large stream delay another stream, beside JetStream (ARGS="--messages=300000")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare noisy $(ARGS)

.PHONY: bench-monitoring
bench-monitoring: ## a scrape, /jsz and the console's queue list with 10,000 queues (ARGS="--queues=1000")
	@mkdir -p bin
	go build -o bin/bench-compare ./testenv/bench
	bin/bench-compare monitoring $(ARGS)

bench-smoke: ## that the comparison works: every system, measurements of milliseconds
	cd testenv/bench/amqpbench && go vet .
	BENCH_SMOKE=1 go test -count=1 -run 'Smoke|Leader' -timeout 10m ./testenv/bench

clean: ## remove what the targets above made
	rm -rf bin data .cache testenv/clients/node_modules clients/js/node_modules clients/js/build clients/js/dist testenv/clients/console/_web
