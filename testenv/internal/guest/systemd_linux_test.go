package guest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

func TestSystemd(t *testing.T) {
	requireStage(t)
	cuts, err := strconv.Atoi(cmp.Or(os.Getenv("CUTS"), "5"))
	if err != nil || cuts < 1 {
		t.Fatal("CUTS must be a number of power cuts, at least 1")
	}
	began := time.Now()
	report := func(event ...any) { t.Logf("%.0f s: %s", time.Since(began).Seconds(), fmt.Sprint(event...)) }
	var addresses []string
	for _, n := range append([]node{single, control}, cluster...) {
		addresses = append(addresses, n.clientAddress())
	}
	m := startMachine(t, addresses)
	report("the guest has booted")
	startInTurn(m)
	report("three nodes that started in turn have formed a cluster")
	replicated := declareQueue(m, cluster...)
	restartInTurn(m, replicated)
	report("restarts in turn have kept the quorum")
	reloadAndKill(m)
	startAfterFailures(m)
	report("a reload, a kill, an invalid setting and a late address are handled")

	m.installSingle(control, "/dev/vdb", "ext4", "MemoryMax=300M\nSystemCallFilter=~fsync:0 fdatasync:0 sync_file_range:0")
	m.run("systemctl start control;"+control.get("/metrics"), memoryBudget)
	alone, unsynced := declareQueue(m, single), declareQueue(m, control)
	m.run("sync")
	cutUnderLoad(m, replicated, alone, unsynced)
	m.await(control.get("/readyz"))
	result := unsynced.drain()
	if result.Lost == 0 {
		t.Error("the control has lost nothing, so the cuts prove nothing")
	}
	report("the control without fsync after one cut: ", result)
	m.run("systemctl disable --now --no-reload control; sync")
	for cut := 2; cut <= cuts; cut++ {
		cutUnderLoad(m, replicated, alone)
		report("the nodes have returned after cut ", cut)
	}
	for name, q := range map[string]*queue{"three nodes on ext4": replicated, "one node on XFS": alone} {
		result := q.drain()
		report(name, ": ", result)
		must(t, result.Err())
	}
	m.run("systemctl stop holdfast n2 n3 single; systemctl show -P Result holdfast n2 n3 single | grep -c success", "4")
}

// memoryBudget is the metric of a node that is limited to 300 MiB.
var memoryBudget = fmt.Sprint("holdfast_memory_budget_bytes ", float64(270<<20))

func (m *machine) awaitReady(nodes ...node) {
	for _, n := range nodes {
		m.await(`test "$(systemctl show -P StatusText ` + n.unit + `)" = Ready`)
	}
}

// startInTurn starts each node only after the previous start has returned.
func startInTurn(m *machine) {
	m.installFirst()
	m.run("systemctl show -p ActiveState -p StatusText holdfast", "ActiveState=active", "1 of 3 nodes")
	for _, n := range cluster[1:] {
		m.installCopy(n, clusterVariables(m.t))
		m.run("systemctl start " + n.unit)
	}
	m.awaitReady(cluster...)
	m.run("systemctl show -P NRestarts holdfast n2 n3 | grep -cx 0", "3")
}

// restartInTurn requires that a node is ready as soon as its restart has returned, and that the next one may stop.
func restartInTurn(m *machine, q *queue) {
	q.SetPace(2 * time.Second)
	defer q.SetPace(0)
	stop := q.startLoad()
	defer stop()
	q.awaitConfirmed(publishers)
	for i, n := range cluster {
		next := fmt.Sprint("n", (i+1)%len(cluster)+1)
		m.run("systemctl restart " + n.unit + ";" + n.get("/readyz") + ";" + n.get("/ok-to-stop?node="+next))
	}
	q.awaitConfirmed(q.Acked() + publishers)
}

func reloadAndKill(m *machine) {
	m.run("systemctl reload holdfast")
	m.await(`journalctl -u holdfast -o cat | grep -q '"reloaded"'`)
	m.run("systemctl kill -s KILL holdfast")
	m.await(`test "$(systemctl show -P NRestarts holdfast)" = 1`)
	m.awaitReady(cluster[0])
}

// startAfterFailures starts the single node with an invalid setting, and then before its address exists.
func startAfterFailures(m *machine) {
	m.installSingle(single, "/dev/vda", "xfs", "MemoryHigh=300M\nMemoryMax=600M\nEnvironmentFile=-/run/mistake.env")
	m.writeFile("/run/mistake.env", "HOLDFAST_MEMORY=plenty")
	m.run("systemctl start single || echo failed with $?; systemctl stop single; rm /run/mistake.env", "failed with 1")
	address := single.address + "/24 dev eth0"
	m.run("systemctl kill -s STOP systemd-networkd; ip address del " + address) // it would add the address again
	m.run("systemctl start single || echo failed with $?", "failed with 1")
	m.run("ip address add " + address + "; systemctl kill -s CONT systemd-networkd")
	m.awaitReady(single)
	m.run(single.get("/metrics"), memoryBudget)
	m.run("journalctl -u single -o cat", "plenty", "give an address of this machine", "ignoring HOLDFAST_DATA_DIR")
}

// cutUnderLoad cuts the power while jobs are being confirmed, and returns when the nodes serve again.
func cutUnderLoad(m *machine, queues ...*queue) {
	var goals []int
	var stops []func()
	for _, q := range queues {
		goals = append(goals, q.Acked()+jobsPerRound)
		stops = append(stops, q.startLoad())
	}
	for i, q := range queues {
		q.awaitConfirmed(goals[i])
	}
	<-time.After(rand.N(3 * time.Second))
	m.cutPower()
	for _, stop := range stops {
		stop()
	}
	m.boot()
	m.run("systemctl is-system-running --wait || true")
	m.awaitReady(append([]node{single}, cluster...)...)
}
