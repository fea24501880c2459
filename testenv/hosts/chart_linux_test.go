package hosts

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/ledger"
)

const chartValues = `
tls: {existingSecret: holdfast-tls}
backup: {claim: backups}
auth:
  app: false
  queues:
    - {name: JOBS, subjects: ["jobs.>"]}
    - {name: BACKLOG, subjects: ["backlog.>"]}
    - {name: EMAILS, subjects: ["emails.>"]}
`

// A helmRelease is the chart with TLS and users, under load.
type helmRelease struct {
	*site
	values    string
	passwords map[string]string // as of the installation
	load      *load
	// backlog records the jobs of a queue that gets its first worker after the restore.
	backlog     *ledger.Ledger
	stopBacklog func() error
}

func TestKubernetesChartLosesNothing(t *testing.T) {
	r := &helmRelease{site: enterSite(t)}
	if r.site == nil {
		return
	}
	steps := map[string]func(){
		"operate": r.operate, "worker": r.runWorker, "roll": r.roll, "pod-down": r.rollWithPodDown, "lost-volume": r.rollWithLostVolume,
		"certificate": r.renewCertificate, "scale": r.scale, "restart": r.restartAll, "two-pods": r.loseTwoPods,
	}
	names := strings.Fields(os.Getenv("STEPS"))
	if len(names) == 0 {
		names = []string{"operate", "worker", "roll", "pod-down", "lost-volume", "certificate", "scale", "restart", "two-pods"}
	}
	r.install()
	for _, name := range names {
		if steps[name] == nil {
			t.Fatalf("STEPS: there is no step %q; see testenv/testing.md", name)
		}
		begin := time.Now()
		steps[name]()
		r.load.awaitProgress()
		kept, lost := r.load.takePauses()
		t.Logf("step %s took %.0f s; longest pause of publishers %s, of workers %s", name, time.Since(begin).Seconds(),
			formatPause(kept.publisher, lost.publisher), formatPause(kept.worker, lost.worker))
	}
	r.backUp()
	r.load.drain()
	summary, _ := r.load.check()
	t.Log("the load:", summary)
	r.restore()
}

func inboxPrefix(user string) string { return strings.TrimSuffix("_INBOX_"+user, "_operator") }

func (r *helmRelease) login(user string) []nats.Option {
	return []nats.Option{
		nats.Secure(r.tlsConfig()), nats.UserInfo(user, r.passwords[user+"-password"]), nats.CustomInboxPrefix(inboxPrefix(user)),
	}
}

func (r *helmRelease) shellOf(user string) *container {
	return r.shell("NATS_URL=tls://"+serviceName, "NATS_CA=/ca.crt", "NATS_USER="+user,
		"NATS_PASSWORD="+r.passwords[user+"-password"], "NATS_INBOX_PREFIX="+inboxPrefix(user))
}

func (r *helmRelease) set(value string, flags ...string) {
	r.t.Helper()
	r.helm("upgrade", append(flags, "--reuse-values", "--set", value)...)
}

func (r *helmRelease) install() {
	r.values = r.box.write(r.t, "values.yaml", chartValues)
	r.helm("install", "--values", r.values, "--wait")
	r.passwords = r.api.secret("holdfast")
	operator := r.shellOf("operator")
	for _, queue := range []string{stream, "BACKLOG", "EMAILS"} {
		operator.holdfast("queue", "add", queue, "--subjects", strings.ToLower(queue)+".>")
	}
	r.load = newLoadWithoutQueue(r.t, r.logs, r.login)
	r.load.ledger.SetPace(100 * time.Millisecond)
	for _, name := range []string{"a", "b", "c"} {
		r.load.attach(&node{host: &host{name: name, addr: clientAddr}}) // through the Service
	}
	r.backlog = ledger.New(ledger.Config{
		Subject: "backlog.job", Body: func(int) []byte { return []byte(marker) }, Every: 200 * time.Millisecond,
	})
	_, js := r.load.connect(serviceName, "producer")
	r.stopBacklog = r.backlog.Start(r.t.Context(), ledger.Through(js))
}

// runWorker runs the example's Deployment, with a program that the image has.
func (r *helmRelease) runWorker() {
	example, err := os.ReadFile(deployDir + "/worker.yaml")
	must(r.t, err)
	deployment, _, _ := strings.Cut(strings.Replace(string(example), "/app/send-email", "holdfast, version", 1), "\n---\n")
	r.command("kubectl", "apply", "-f", r.box.write(r.t, "worker.yaml", deployment))
	r.command("kubectl", "rollout", "status", "deployment/emails")
	caller := r.shellOf("caller")
	caller.holdfast("job", "add", "EMAILS", "send", marker, "--id=first")
	caller.holdfast("job", "wait", "EMAILS", "first", "--timeout=1m")
	if p := r.find("emails"); !p.passes(p.Spec.Containers[0].LivenessProbe) {
		r.t.Error("the worker fails its liveness probe")
	}
	r.command("kubectl", "delete", "deployment/emails", "--cascade=foreground")
}

func (r *helmRelease) requireImage(name string) {
	r.t.Helper()
	r.awaitRollout(3)
	for _, p := range r.nodes() {
		if got := p.Spec.Containers[0].Image; got != name {
			r.t.Errorf("%s runs %s, want %s", p.Metadata.Name, got, name)
		}
	}
}

func (r *helmRelease) roll() {
	r.fewestReady = 3
	r.set("image=holdfast:2", "--wait")
	r.requireImage("holdfast:2")
	if r.fewestReady != 2 {
		r.t.Errorf("at one time %d pods were ready, want 2", r.fewestReady)
	}
}

// rollWithPodDown keeps the first pod down while the controller deletes the last, for longer than any timeout of a shutdown.
func (r *helmRelease) rollWithPodDown() {
	r.crash("holdfast-0")
	last := r.find("holdfast-2")
	r.set("image=holdfast:3")
	r.await("the controller to delete a second pod", func() bool { return last.signalled })
	end := time.Now().Add(time.Minute)
	r.await("a minute with one pod down", func() bool {
		if !last.Running() {
			r.t.Fatal("holdfast-2 has exited while holdfast-0 is down")
		}
		r.load.awaitProgress()
		return time.Now().After(end)
	})
	clear(r.down)
	r.requireImage("holdfast:3")
}

// rollWithLostVolume ends such a wait by replacing the broken pod and its volume.
func (r *helmRelease) rollWithLostVolume() {
	r.crash("holdfast-0")
	last := r.find("holdfast-2")
	r.set("image=holdfast:4")
	r.await("the controller to delete a second pod", func() bool { return last.signalled })
	r.command("kubectl", "delete", "pvc/data-holdfast-0", "pod/holdfast-0")
	clear(r.down)
	r.requireImage("holdfast:4")
}

// serves reports whether new connections to both listeners of every node get the certificate with this expiry.
func (r *helmRelease) serves(expiry time.Time) bool {
	config := r.tlsConfig()
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if got := state.PeerCertificates[0].NotAfter; !got.Equal(expiry) {
			return fmt.Errorf("the certificate expires at %v", got)
		}
		return nil
	}
	return !slices.ContainsFunc(r.nodes(), func(p *pod) bool {
		conn, err := nats.Connect(p.addr.String(), append(r.login("producer"), nats.Secure(config))...)
		if err != nil {
			return true
		}
		defer conn.Close()
		admin, err := tls.Dial("tcp", p.addr.String()+":8222", config)
		return err != nil || admin.Close() != nil || !strings.HasPrefix(conn.ConnectedAddr(), p.addr.String()+":")
	})
}

// renewCertificate renews one certificate before it expires, and the next one too late.
func (r *helmRelease) renewCertificate() {
	renew := func(lifetime time.Duration) time.Time {
		expiry := r.issueCertificate(lifetime)
		r.await("the new certificate", func() bool { return r.serves(expiry) })
		return expiry
	}
	outlive := func(expiry time.Time) {
		r.await("the expiry", func() bool { return time.Since(expiry) > time.Second })
		r.load.awaitProgress()
	}
	first := renew(45 * time.Second)
	second := renew(time.Until(first) + 15*time.Second)
	if outlive(first); !r.serves(second) {
		r.t.Error("the expiry of the replaced certificate locks clients out")
	}
	if outlive(second); r.serves(second) {
		r.t.Error("the test's clients accept an expired certificate")
	}
	renew(time.Hour)
	r.operate()
}

// scale grows twice, because the second time the new pods find their old volumes.
func (r *helmRelease) scale() {
	first := r.find("holdfast-0")
	for _, count := range []int{5, 3, 5, 3} {
		r.set(fmt.Sprint("replicas=", count), "--wait")
		r.awaitRollout(count)
		r.await("the cluster to consist of the pods, and to tolerate a failure", func() bool {
			var status struct {
				Availability struct {
					MayFail int `json:"may_fail"`
					Nodes   []struct{}
					Groups  []struct{ Healthy int }
				}
			}
			must(r.t, json.Unmarshal([]byte(first.holdfast("cluster", "status", "--json")), &status))
			r.load.awaitProgress()
			a := status.Availability
			return a.MayFail == 1 && len(a.Nodes) == count && a.Groups[metadataGroup].Healthy == count
		})
		if count == 5 { // the queue moves to a group that the new pods have brought
			first.holdfast("cluster", "move", stream, "--to=5")
		}
	}
}

func (r *helmRelease) restartAll() {
	r.load.allowOutage()
	r.command("kubectl", "delete", "pods", "--selector=app.kubernetes.io/name=holdfast")
	r.awaitRollout(3)
}

// loseTwoPods deletes two pods at once, which then stop in turn. After that it kills both, and the third stays ready.
func (r *helmRelease) loseTwoPods() {
	survivor := r.find("holdfast-0")
	r.command("kubectl", "delete", "pods", "holdfast-1", "holdfast-2")
	r.awaitRollout(3)
	r.load.awaitProgress()
	r.load.allowOutage()
	r.crash("holdfast-1")
	r.crash("holdfast-2")
	r.await("/readyz to fail", func() bool { return !survivor.succeeds("holdfast", "health") })
	if !survivor.passes(survivor.Spec.Containers[0].ReadinessProbe) {
		r.t.Error("the failure of other pods has made holdfast-0 unready")
	}
	clear(r.down)
	r.awaitRollout(3)
}

// backUp waits for the CronJob. Every confirmed job of the backlog precedes its backup.
func (r *helmRelease) backUp() {
	must(r.t, r.stopBacklog())
	must(r.t, r.api.call(http.MethodPost, "persistentvolumeclaims", object{
		"metadata": object{"name": "backups"},
		"spec":     object{"accessModes": []string{"ReadWriteOnce"}, "resources": object{"requests": object{"storage": "1Gi"}}},
	}, nil))
	r.set("backup.schedule=* * * * *")
	r.await("a scheduled backup", func() bool {
		p := r.find("holdfast-backup")
		return p != nil && strings.HasPrefix(p.reported, "Succeeded")
	})
	r.set("backup.schedule=,console.enabled=true")
}

// restore follows the manual.
func (r *helmRelease) restore() {
	r.command("helm", "uninstall", "holdfast")
	r.command("kubectl", "delete", "pvc", "--selector=app.kubernetes.io/name=holdfast")
	r.helm("install", "--values", r.values, "--set", "restore=latest")
	r.command("kubectl", "wait", "job/holdfast-restore", "--for=condition=complete", "--timeout=1h")
	r.set("restore=", "--wait")
	r.awaitRollout(3)
	_, js := r.load.connect(serviceName, "worker")
	source, err := js.Consumer(r.t.Context(), "BACKLOG", consumer)
	must(r.t, err)
	consuming, err := source.Consume(func(m jetstream.Msg) {
		r.backlog.Receive(m)
		_ = m.Ack() // if it fails, the job is redelivered
	})
	must(r.t, err)
	defer consuming.Stop()
	r.await("every job of the backlog", func() bool { return r.backlog.CheckDeliveries().Err() == nil })
	r.t.Log("the restored backlog:", r.backlog.CheckDeliveries())
}
