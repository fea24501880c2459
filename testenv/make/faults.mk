## Faults

chaos: ## real processes under every kind of fault, histories judged (SEED= MINUTES= ARGS="--nemesis kill,part")
	go run ./testenv/jepsen/cmd/jepsen --system holdfast --seed $(SEED) --minutes $(MINUTES) $(ARGS)

chaos-jobs: ## the same with job queues and the Go library's steps, under kills, power cuts and partitions (SEED= MINUTES=)
	$(MAKE) chaos ARGS="--jobs --library --nemesis kill,kill-all,power,power-all,part,part-kill --must-run all $(ARGS)"

undo: ## purge and cancel a busy queue on three nodes and undo that, through kills (MEASURE=1 measures a million jobs)
	SOAK=1 go test -vet=off -count=1 -v -timeout 30m $(if $(MEASURE),-run ^$$ -bench Removals -benchtime 1x,-run OneUndo) ./testenv/chaos

digests: ## 50 callers send 20,000 events to 100 digests on three nodes, through kills of workers and the leader
	SOAK=1 go test -vet=off -count=1 -v -timeout 15m -run OneDigest ./testenv/chaos

many-tenants: ## 10,000 tenants with their own limits on three nodes, through kills, a move, live changes and an erase
	MANY_TENANTS=1 $(MAKE) libraries LANGUAGES=go RUN=ManyTenants ARGS="-v $(ARGS)"

SCALING := scale-out,scale-in,crash
chaos-scale: ## seven nodes with three copies, which join, leave and lose power while streams move (SEED= MINUTES=)
	$(MAKE) chaos ARGS="--nodes 7 --copies 3 --jobs --rate 100 --disk none --tags powerloss --nemesis $(SCALING) --must-run all $(ARGS)"

chaos-clocks: ## wrong wall clocks at a boot and at a join, and the repair of a release's data
	$(MAKE) chaos ARGS="--disk none --nemesis clock:boot --once --must-run all $(ARGS)"
	$(MAKE) chaos ARGS="--disk none --nodes 4 --copies 3 --rate 50 --nemesis join-clock --once --must-run all $(ARGS)"
	SOAK=1 go test -count=1 -v -timeout 40m ./testenv/internal/clocks

kills: ## kills only: KILLS of the leader, ALL of everybody
	KILLS=$(KILLS) ALL=$(ALL) go test -vet=off -count=1 -v -timeout 80m -run '^TestNothingAckedIsLostByKills$$' ./testenv/chaos

chaos-power: ## the same to a build in which SIGKILL is a power cut: what was not synced is lost (KILLS= ALL=)
	KILLS=$(KILLS) ALL=$(ALL) go test -count=1 -v -timeout 80m -run '^TestNothingAckedIsLostByPowerCuts$$' ./testenv/chaos

# Runs a command that may mount without being root, and whose mounts end with it. Until then it holds on to those of
# others: a power cut of `make chaos` at the same time waits for it.
OWN_MOUNTS := unshare --map-root-user --mount
full-disks: ## real processes with the default settings, each on a tmpfs that gets full (Linux; 4 GiB of memory)
	TMPFS=1 go test -count=1 -v -timeout 20m -exec '$(OWN_MOUNTS)' -run '^TestTmpfs' ./testenv/chaos

floods: ## real processes under floods of publishes: they stay up, within 1 GiB, and serve others (Linux)
	FLOODS=1 go test -count=1 -v -timeout 15m ./testenv/flood

hosts: ## nodes in network namespaces: scaled, replaced, cut off and killed under load (Linux; logs in bin/_artifacts; ARGS="-run Zone")
	@test "$$(go env GOOS)" = linux || { echo "make hosts: network namespaces need Linux; run it in a Linux VM" >&2; exit 2; }
	@mkdir -p bin
	HOSTS=1 go test -count=1 -v -timeout 60m -artifacts -outputdir $(CURDIR)/bin $(ARGS) ./testenv/hosts

guest: ## the unit under systemd with power cuts, and a first job on arm64, in qemu (Debian, as root; logs in bin/_artifacts; CUTS=5)
	@hash qemu-system-x86_64 qemu-img qemu-aarch64 mmdebstrap ssh systemctl && test "$$(id -u)" = 0 || \
	  { echo "make guest: run as root, with qemu-system-x86, qemu-utils, qemu-user, mmdebstrap, openssh-client and systemd" >&2; exit 2; }
	@mkdir -p bin
	GUEST=1 go test -count=1 -v -timeout 120m -artifacts -outputdir $(CURDIR)/bin $(ARGS) ./testenv/internal/guest

archive: $(RCLONE) $(MINIO) ## the archive on real S3 servers: a lost cluster, a purge, locks (needs micromamba, or RCLONE and MINIO)
	$(IN_MEMORY) go test -count=1 ./cmd/holdfast/backup/archiver -run GeneratedHistories -seeds 200
	RCLONE=$(RCLONE) MINIO=$(MINIO) go test -count=1 -v -timeout 60m $(ARGS) ./testenv/internal/archivetest

cut-off: packages ## nats.go and the libraries leave a node that is cut off from its peers (Linux; logs in bin/_artifacts)
	go build -C testenv/clients -o $(CURDIR)/bin/suite-program ./programs/go
	CUT_OFF=1 PYTHON=$(VENV)/bin/python go test -count=1 -v -timeout 20m -artifacts -outputdir $(CURDIR)/bin -run CutOff $(ARGS) ./testenv/hosts

kubernetes: $(HELM) $(CONTROL_PLANE) ## the image and the chart under a real API server (Linux, as root; ARGS="-run Chart" STEPS="roll scale")
	@hash buildah busybox && test "$$(id -u)" = 0 || { echo "make kubernetes: run as root, with buildah and busybox-static" >&2; exit 2; }
	@mkdir -p bin
	go mod download
	KUBERNETES=1 go test -count=1 -v -timeout 60m -artifacts -outputdir $(CURDIR)/bin -run Kubernetes $(ARGS) ./testenv/hosts

routine: bin/bench-compare ## running jobs through deploys, kills, restarts and disk stalls, beside JetStream (ARGS="--kills=1 --deploys=4 --stalls=2")
	bin/bench-compare routine $(ARGS)

jepsen-compare: ## the same faults to Holdfast, JetStream and JetStream with sync_interval always; a table (SEED= MINUTES=)
	go run ./testenv/jepsen/cmd/jepsen --system holdfast,default,always --disk lazy-names --seed $(SEED) --minutes $(MINUTES) $(ARGS)
