## The server's tests

GO_TESTS = PKG='$(PKG)' SHUFFLE='$(SHUFFLE)' .ci/test
test-all: ## all three tiers of the Go tests (SOAK=1 adds the long ones; SHUFFLE=1 uses no cached result)
	@$(MAKE) -j1 --keep-going test $(if $(filter ./...,$(PKG)),test-slow test-harnesses)

test-slow: ## the slow tier: real nodes, commands, simulations and the data of earlier releases
	@$(GO_TESTS) slow $(ARGS)

test-harnesses: ## the tests of the test harnesses and benchmarks themselves
	@$(GO_TESTS) harness $(ARGS)

whole-queue: ## the generated test of a whole queue (QUEUE_SEEDS=2000)
	QUEUE_SEEDS=$(QUEUE_SEEDS) go test -count=1 -timeout 60m -run '^TestWholeQueue' ./ingress/jobqueue/scenarios

cluster: bin/holdfast ## three nodes that find each other by gossip, data in ./data/cluster; Ctrl-C stops them
	exec bin/holdfast cluster local $(ARGS)

# Packages that only drive processes of their own: the race detector would watch nothing but the driver.
NORACE := /(testenv/(bench|chaos|jepsen|process)|cmd/holdfast/demo)(/|$$)
race: ## the tests under the race detector, but for those that only drive processes
	SHUFFLE=$(SHUFFLE) $(IN_MEMORY) .ci/race $$(go list $(PKG) | grep -vE '$(NORACE)')

security: ## the tests of the cluster secret, rejected peers, reloads and the admin listener
	$(IN_MEMORY) go test -count=1 -timeout 20m -parallel 6 -run '^TestSecurity' ./node/... ./cmd/holdfast ./ingress/hub

openapi: $(OPENAPI_VENV)/installed ## the HTTP gateway against its OpenAPI file, with schemathesis and a generated client (needs Python)
	OPENAPI_TOOLS=$(OPENAPI_VENV)/bin go test -vet=off -count=1 -run '^TestHTTPOpenAPI$$' $(ARGS) ./cmd/holdfast

fuzz: ## every fuzz target for FUZZTIME (ONLY=regexp)
	@FUZZTIME=$(FUZZTIME) .ci/fuzz

crash: ## crash clones after every step of log, state, snapshot and restore
	go test -count=1 -timeout 15m -run 'Crash|Install|Recover' ./storage/seglog ./storage ./replication ./replication/snapshot

sim: ## clusters in virtual time (SEEDS=500, FIRST=1; SEED=n replays one)
	SEEDS=$(SEEDS) FIRST=$(FIRST) go test -count=1 -timeout 90m -run '^TestSim$$' ./replication

planted: ## builds with an injected bug must be caught
	go test -count=1 -tags planted_nosync -run '^TestPlanted' ./storage/seglog
	go test -count=1 -tags planted_noflush -run '^TestPlanted' ./storage
	go test -count=1 -tags planted -run '^TestPlanted' ./replication ./ingress/scenarios
	go test -count=1 -tags planted_earlyack -run '^TestPlanted' ./ingress/plan
	go test -count=1 -tags planted_nosync -timeout 5m -run '^TestPlanted' ./testenv/chaos ./testenv/internal/ledger

console-test: bin/holdfast testenv/clients/node_modules/.package-lock.json ## the web console in Chromium; screenshots in bin/console (needs Node)
	rm -rf bin/console
	$(IN_MEMORY) go test -C testenv/clients -vet=off -count=1 $(ARGS) ./console

## Client libraries

test-libraries: $(JS_MODULES) clients-python ## unit tests of the TypeScript and Python libraries
	cd clients/js && npm test --silent
	cd clients/python && pytest -q

typescript-node: bin/holdfast $(JS_MODULES) ## the TypeScript library on real nodes: 4 MiB values, asks, and an agent that is killed after every append
	cd clients/js && npm run --silent build && HOLDFAST_BINARY=$(CURDIR)/bin/holdfast npm run --silent test:node

race-library: ## the Go library under the race detector
	go test -C clients/go -race -vet=off -count=1 ./...

oracle: $(JS_MODULES) clients-python ## generated workflows in every library, interrupted at each write (PROGRAMS=15 FIRST=1 LANGUAGES=go,js)
	PYTHON=$(VENV)/bin/python go test -C testenv/clients -vet=off -count=1 -timeout 30m $(ARGS) ./oracle

libraries: bin/holdfast packages ## the shared suite with every client library, and the corpus of users' programs (LANGUAGES=go,js; ARGS="-run Map")
	PYTHON=$(VENV)/bin/python \
	  $(IN_MEMORY) go test -C testenv/clients -vet=off -count=1 -parallel 12 -timeout $(if $(SOAK),60m,20m) \
	  -run '$(RUN)' -skip '$(SKIP)' $(ARGS) ./suite

clients: bin/holdfast testenv/clients/node_modules/.package-lock.json packages ## the nats CLI, nats.js, the manual's examples, Celery and Django against the binary (ARGS="-run CLI")
	go build -C testenv/clients -o $(CURDIR)/bin/nats github.com/nats-io/natscli/nats
	go build -C testenv/clients -o $(CURDIR)/bin/prometheus-nats-exporter github.com/nats-io/prometheus-nats-exporter
	cd testenv/clients && PYTHON=$(VENV)/bin/python \
	  go test -vet=off -count=1 -parallel $(if $(SOAK),1,4) -timeout 20m $(ARGS) .

agent-kills: bin/holdfast clients-python ## an agent of each Python framework, whose worker is killed after every append
	AGENT_KILLS=1 PYTHON=$(VENV)/bin/python go test -C testenv/clients -vet=off -count=1 -v -run PythonAgentsAreKilled $(ARGS) .

clients-python: $(VENV)/installed ## install the Python packages of the tests (needs PyPI)

## Compatibility

released-programs: bin/holdfast packages ## the previous release's suspended jobs and its suite, with today's server and with today's libraries (ARGS="-run Map")
	PYTHON=$(VENV)/bin/python $(IN_MEMORY) .ci/released-programs $(lastword $(RELEASES)) $(ARGS)

corpus: ## the whole corpus of users' programs, with the slow ones
	CORPUS_SLOW=1 $(MAKE) libraries RUN=Corpus

upgrade: clients-python ## roll a cluster from the previous release and back, and restart one of each release (RELEASE=commit; RECORD=1 keeps its fixture)
	RELEASE="$(RELEASE)" PYTHON=$(VENV)/bin/python \
	  go test -count=1 -v -timeout 90m $(if $(RECORD),-run FreshDirectory) $(ARGS) ./testenv/internal/upgrade

conformance: ## nats.go's suites against Holdfast, by testenv/conformance/expected.tsv (CORE=1, ARGS="-run X -jobs 4")
	cd testenv/conformance && go vet ./... && go test -count=1 ./... && \
	  go run ./cmd/conformance $(if $(CORE),-core) $(ARGS)

differential: ## the same calls to Holdfast and to JetStream, answers compared (SEEDS=20, ARGS="-first 7 -v")
	go run ./testenv/differential/cmd/differential -seeds $(SEEDS) $(ARGS)
