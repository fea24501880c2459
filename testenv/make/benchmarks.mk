## Benchmarks

bench: ## Go benchmarks, COUNT runs, into bin/bench.txt (BENCH=regexp BENCHTIME=)
	@mkdir -p bin
	go test -run '^$$' -bench '$(BENCH)' -benchmem -benchtime $(BENCHTIME) -count $(COUNT) -timeout 60m $(PKG) \
	  | tee $(NEW)

benchcmp: ## compare two runs: make benchcmp OLD=a.txt NEW=b.txt
	$(TOOL) benchstat $(OLD) $(NEW)

bench-jobs: bin/bench-compare ## job queues: speed beside other job systems, memory, timing and large loads (ARGS="--only=peers")
	bin/bench-compare jobs $(ARGS)

# Restate looks for new releases even with its telemetry off, so these run in a network namespace with only loopback.
RESTATE := 1.8.1
bench-workflows: bin/bench-compare packages testenv/clients/node_modules/.package-lock.json ## workflows beside Restate and DBOS; needs root and PostgreSQL (ARGS="--only=Map")
bench-http: bin/bench-compare testenv/clients/node_modules/.package-lock.json ## the HTTP gateway beside Restate's ingress, and 5,000 followers; needs root (ARGS="--only=gateway")
bench-workflows bench-http:
	$(call in_modules,. testenv/bench/peerbench,go mod download)
	npm install --silent --ignore-scripts --no-audit --prefix .cache/restate @restatedev/restate-server@$(RESTATE)
	PATH=$$(echo $(CURDIR)/.cache/restate/node_modules/@restatedev/restate-server-*/bin):$$PATH \
	  unshare --net sh -c 'ip link set lo up && exec "$$@"' - bin/bench-compare $(@:bench-%=%) $(ARGS)

# Only these benchmarks install DBOS for Python. Their network namespace keeps the packages' telemetry on the machine.
PEERS_VENV := $(CURDIR)/.cache/venv-peers
$(PEERS_VENV)/installed: testenv/bench/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet -r $<
	$(@D)/bin/pip install --quiet --no-deps arq==0.28.0 # its bound on redis would hold Celery back
	touch $@

bench-applications: bin/bench-compare packages testenv/clients/node_modules/.package-lock.json $(PEERS_VENV)/installed ## Python and Node with typed objects, beside four peers; needs root, Redis and PostgreSQL (ARGS="--only=Node")
	go mod download
	unshare --net sh -c 'ip link set lo up && exec "$$@"' - bin/bench-compare applications --python=$(PEERS_VENV)/bin/python $(ARGS)

bench-agents: bin/bench-compare $(PEERS_VENV)/installed ## Pydantic AI's agents beside DBOS; needs root and PostgreSQL (ARGS="--only=64")
	go mod download
	unshare --net sh -c 'ip link set lo up && exec "$$@"' - bin/bench-compare agents --python=$(PEERS_VENV)/bin/python $(ARGS)

bench-output: bin/bench-compare packages testenv/clients/node_modules/.package-lock.json ## the delay of streamed tokens beside an ordinary stream and DBOS; needs PostgreSQL (ARGS="--jobs=10")
	bin/bench-compare output $(ARGS)

bench-compare: bin/bench-compare ## Holdfast against JetStream on this machine, interleaved (ROUNDS= SCALE= OUT= ARGS="--work=ids --systems=holdfast")
	bin/bench-compare --rounds $(ROUNDS) --scale $(SCALE) --out $(OUT) $(ARGS)

bench-cluster: bin/bench-compare ## three nodes on a slow disk, beside JetStream and replicated PostgreSQL (ARGS="--baseline=PATH --rows=pausing")
	bin/bench-compare cluster $(ARGS)

bench-failover: bin/bench-compare ## how long clients pause during transfers, restarts, kills and disk stalls, beside JetStream (ARGS="--events=kill")
	bin/bench-compare failover $(ARGS)

bench-steady: bin/bench-compare ## the delay and the cost of jobs at a steady rate (ARGS="--nodes=1 --rate=500 --systems=holdfast,river")
	bin/bench-compare steady $(ARGS)

bench-verify: bin/bench-compare ## the delay of a steady load while 5 GB are verified (ARGS="--gigabytes=1 --rounds=1")
	bin/bench-compare verify $(ARGS)

bench-growth: bin/bench-compare ## the rate of each workload at ten times its size (ARGS="--work=ids --rounds=1")
	bin/bench-compare growth $(ARGS)

bench-noisy: bin/bench-compare ## how operations on a large stream delay another stream, beside JetStream (ARGS="--messages=300000")
	bin/bench-compare noisy $(ARGS)

bench-scale: bin/bench-compare ## 100,000 queues, 10,000,000 messages, a drained queue, ephemeral consumers (ARGS="--work=queues --sizes=0.1")
	bin/bench-compare scale $(ARGS)

bench-scale-out: bin/bench-compare ## the busiest node's cost per job with three nodes and nine, and pauses while a queue moves (needs what hosts does)
	bin/bench-compare scale-out $(ARGS)

bench-archive: $(RCLONE) ## CPU time and memory of the archiver and of an export (needs what archive does, and 25 GB of disk)
	RCLONE=$(RCLONE) go test -timeout 60m -run '^$$' -bench . -benchtime 1x $(ARGS) ./testenv/internal/archivetest

bench-smoke: ## that the comparison works: every system, measurements of milliseconds
	BENCH_SMOKE=1 go test -count=1 -run 'Smoke|Leader' -timeout 10m ./testenv/bench
