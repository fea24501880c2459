package hosts

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A kubelet stands in for the scheduler and the kubelet. It runs the pods that the controllers create, each at a new address,
// and reports their probes. It works only during await. An unexpected exit, or a ready node's failed probe, fails the test.
type kubelet struct {
	*network
	api      *controlPlane
	image    *image
	services *services
	logs     string

	pods []*pod
	down map[string]bool // the pods whose containers must not run
	// fewestReady is the lowest number of ready nodes since it was last set.
	fewestReady int
}

func (k *kubelet) await(what string, condition func() bool) {
	k.t.Helper()
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	poll.Within(k.t, 5*time.Minute, what, func() bool {
		<-tick.C
		k.sync()
		return condition()
	})
}

// command runs kubectl or helm while the pods are served.
func (k *kubelet) command(program string, args ...string) {
	k.t.Helper()
	child := startChild(k.t, filepath.Join(k.logs, program+".log"), program, args...)
	what := program + " " + strings.Join(args, " ")
	k.await(what, func() bool { return !child.Running() })
	if child.ExitCode() != 0 {
		k.t.Fatalf("%s failed:\n%s", what, child.Tail(2000))
	}
}

// find returns the first pod whose name has a prefix, or nil.
func (k *kubelet) find(prefix string) *pod {
	if i := slices.IndexFunc(k.pods, func(p *pod) bool { return strings.HasPrefix(p.Metadata.Name, prefix) }); i >= 0 {
		return k.pods[i]
	}
	return nil
}

// nodes returns the pods of the StatefulSet.
func (k *kubelet) nodes() []*pod {
	return slices.DeleteFunc(slices.Clone(k.pods), func(p *pod) bool { return p.Metadata.Labels["controller-revision-hash"] == "" })
}

func (k *kubelet) readyNodes() int {
	return len(slices.DeleteFunc(k.nodes(), func(p *pod) bool { return !p.ready }))
}

// crash kills the container of a pod. It starts again when its name is deleted from k.down.
func (k *kubelet) crash(name string) {
	p := k.find(name)
	must(k.t, p.Kill())
	k.down[name], p.Child, p.ready = true, nil, false
}

func (k *kubelet) sync() {
	var list struct{ Items []podObject }
	must(k.t, k.api.call(http.MethodGet, "pods", nil, &list))
	previous := k.pods
	k.pods = nil
	for i := range list.Items {
		item := &list.Items[i]
		if j := slices.IndexFunc(previous, func(p *pod) bool { return p.Metadata.UID == item.Metadata.UID }); j >= 0 {
			previous[j].podObject = *item
			k.pods = append(k.pods, previous[j])
		} else if k.hasClaims(item) && k.api.call(http.MethodPost, "bindings", object{
			"metadata": object{"name": item.Metadata.Name}, "target": object{"name": "host"},
		}, nil) == nil { // else it has just been deleted
			p := &pod{podObject: *item, container: k.image.newContainer(k.network), files: make(map[string]map[string]string)}
			k.pods, p.command = append(k.pods, p), p.prepare(k.api, k.image.Entrypoint)
		}
	}
	k.services.update(k.api, k.pods)
	for _, p := range k.pods {
		k.syncPod(p)
	}
	k.services.update(k.api, k.pods)
	k.fewestReady = min(k.fewestReady, k.readyNodes())
}

// hasClaims reports whether the claims of a pod exist, and are not being deleted. A scheduler waits for that.
func (k *kubelet) hasClaims(p *podObject) bool {
	return !slices.ContainsFunc(p.Spec.Volumes, func(v volume) bool {
		if v.PersistentVolumeClaim == nil {
			return false
		}
		var claim struct {
			Metadata struct{ DeletionTimestamp string }
		}
		err := k.api.call(http.MethodGet, "persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName, nil, &claim)
		return err != nil || claim.Metadata.DeletionTimestamp != ""
	})
}

func (k *kubelet) syncPod(p *pod) {
	name, deadline, check := p.Metadata.Name, p.Metadata.DeletionTimestamp, p.Spec.Containers[0].ReadinessProbe
	phase, deleted, exited := "Running", !deadline.IsZero(), p.Child != nil && !p.Running()
	switch {
	case exited && (p.ExitCode() != 0 || (!deleted && p.Spec.RestartPolicy != "Never")):
		k.t.Fatalf("%s exited with code %d:\n%s", name, p.ExitCode(), p.Tail(2000))
	case deleted && (exited || p.Child == nil):
		k.disconnect(p.host)
		k.change(http.MethodDelete, "pods/"+name, object{"gracePeriodSeconds": 0})
		return
	case exited:
		phase = "Succeeded"
	case deleted && time.Now().After(deadline):
		k.t.Fatalf("%s outlasted its grace period", name)
	case deleted && !p.signalled:
		must(k.t, p.Signal(syscall.SIGTERM))
		p.signalled, p.ready = true, false
	case deleted || k.down[name]:
	case p.Child == nil:
		p.start(filepath.Join(k.logs, name+".log"), p.command)
	case check != nil && time.Now().After(p.nextProbe):
		p.refreshVolumes(k.api)
		passes := p.passes(check)
		if p.ready && !passes && check.Exec != nil { // /readyz may fail during an election
			k.t.Errorf("%s was ready, and has failed its probe", name)
		}
		p.ready, p.nextProbe = passes, time.Now().Add(time.Duration(check.PeriodSeconds)*time.Second)
	}
	if status := fmt.Sprintf("%s at %s, ready: %t, terminating: %t", phase, p.addr, p.ready, deleted); status != p.reported {
		k.t.Log(time.Now().Format(time.TimeOnly), name, status)
		p.reported = status
		k.change(http.MethodPatch, "pods/"+name+"/status", object{"status": object{"phase": phase, "conditions": []object{
			{"type": "Ready", "status": map[bool]string{true: "True", false: "False"}[p.ready], "lastTransitionTime": time.Now()},
		}}})
	}
}

// change tolerates that the API server has already removed a pod that has ended.
func (k *kubelet) change(method, resource string, body object) {
	if err := k.api.call(method, resource, body, nil); !errors.Is(err, os.ErrNotExist) {
		must(k.t, err)
	}
}
