package hosts

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// serviceName is the only name in the nodes' certificate.
const serviceName = "holdfast." + namespace + ".svc"

// A site is a Kubernetes cluster that can run the image.
type site struct {
	*kubelet
	box *sandbox
	ca  *authority
}

// enterSite is like enterSandbox.
func enterSite(t *testing.T) *site {
	if os.Getenv("KUBERNETES") != "1" {
		t.Skip("takes minutes and needs root; run `make kubernetes`")
	}
	box := enterRootSandbox(t)
	if box == nil {
		return nil
	}
	n, ca := newNetwork(t, box.dir), newAuthority(t)
	n.writeNames("")
	s := &site{box: box, ca: ca, kubelet: &kubelet{
		network: n, logs: box.logs, down: make(map[string]bool), services: newServices(n, 4222, 8222),
		image: buildImage(t, box.dir), api: startControlPlane(t, box, ca),
	}}
	err := s.api.call(http.MethodPost, "pods", object{
		"metadata": object{"name": "root"}, "spec": object{"containers": []object{{"name": "root", "image": "holdfast"}}},
	}, nil)
	if err == nil || !strings.Contains(err.Error(), "violates PodSecurity") {
		t.Fatalf("the namespace does not enforce Pod Security: %v", err)
	}
	must(t, s.api.call(http.MethodPost, "secrets", object{"metadata": object{"name": "holdfast-tls"}}, nil))
	s.issueCertificate(time.Hour)
	return s
}

// issueCertificate does what cert-manager does.
func (s *site) issueCertificate(lifetime time.Duration) (expiry time.Time) {
	expiry = time.Now().Add(lifetime).Truncate(time.Second)
	cert, key := s.ca.issue(serviceName, expiry)
	must(s.t, s.api.call(http.MethodPatch, "secrets/holdfast-tls",
		object{"data": object{"tls.crt": cert, "tls.key": key, "ca.crt": s.ca.pem}}, nil))
	return expiry
}

func (s *site) tlsConfig() *tls.Config {
	return &tls.Config{RootCAs: s.ca.pool, ServerName: serviceName}
}

func (s *site) helm(verb string, args ...string) {
	s.t.Helper()
	s.command("helm", append([]string{verb, "holdfast", deployDir + "/helm"}, args...)...)
}

// awaitRollout waits until the StatefulSet has exactly count pods, all current and ready.
func (s *site) awaitRollout(count int) {
	s.t.Helper()
	s.command("kubectl", "rollout", "status", "statefulset/holdfast")
	s.await("the pods", func() bool { return len(s.nodes()) == count && s.readyNodes() == count })
}

func (s *site) awaitNoNodes() { s.await("the pods to end", func() bool { return len(s.nodes()) == 0 }) }

// shell returns a container with the given variables, for client commands.
func (s *site) shell(env ...string) *container {
	c := s.image.newContainer(s.network)
	must(s.t, errors.Join(os.WriteFile(c.root+"/ca.crt", s.ca.pem, 0o600), os.Chmod(c.root+"/ca.crt", 0o644)))
	c.env = append(c.env, env...)
	return c
}

// operate runs an operator's commands as kubectl exec does. At least one transfer is asked of a node that does not lead.
func (s *site) operate() {
	p := s.find("holdfast-0")
	for _, to := range []string{"holdfast-1", "holdfast-2"} {
		s.await("ok-to-stop", func() bool { return p.succeeds("holdfast", "cluster", "ok-to-stop") })
		p.holdfast("cluster", "transfer", "--group=1", "--to", to)
	}
}

func TestKubernetesFirstSteps(t *testing.T) {
	if s := enterSite(t); s != nil {
		s.runImageAlone()
		s.installDefaults()
		s.addOptions()
		s.applyPlainManifest()
	}
}

// runImageAlone is the documented `docker run`, with a flag.
func (s *site) runImageAlone() {
	c, healthcheck := s.shell(tokens...), s.image.Healthcheck.Test[1:]
	if c.succeeds(healthcheck...) {
		s.t.Error("the health check passes without a node")
	}
	c.start(filepath.Join(s.logs, "image.log"), slices.Concat(s.image.Entrypoint, s.image.Cmd, []string{"--memory", "512MiB"}))
	poll.For(s.t, "the health check", func() bool { return c.succeeds(healthcheck...) })
	admin := fmt.Sprintf("http://%s:8222", c.addr)
	outside := s.shell("NATS_TOKEN="+clientToken, "NATS_URL="+c.addr.String(),
		"HOLDFAST_ADMIN_TOKEN="+adminToken, "HOLDFAST_ADMIN="+admin)
	outside.holdfast("queue", "add", "EMAILS", "--subjects", "emails.>")
	outside.holdfast("cluster", "status", "--check")
	c.holdfast("queue", "info", "EMAILS")
	requireLocked(s.t, outside.host, c.host)
	if page, data := httpStatus(admin), httpStatus(admin+"/console/api/queues"); page != http.StatusOK || data != http.StatusUnauthorized {
		s.t.Errorf("without the token, the console's page has status %d and its data %d", page, data)
	}
	must(s.t, c.Kill())

	c.start(filepath.Join(s.logs, "dev.log"), slices.Concat(s.image.Entrypoint, []string{"dev", "--bind", "0.0.0.0"}))
	poll.For(s.t, "the health check of dev", func() bool { return c.succeeds(healthcheck...) })
	outside.holdfast("queue", "add", "THROWAWAY")
	must(s.t, c.Kill())
}

// installDefaults follows the manual to a first job, which outlives the release.
func (s *site) installDefaults() {
	s.helm("install", "--wait")
	s.requireLockedPods()
	secret, pods := s.api.secret("holdfast"), s.nodes()
	app := s.shell("NATS_URL=holdfast", "NATS_USER=app", "NATS_PASSWORD="+secret["app-password"])
	app.holdfast("queue", "add", "EMAILS", "--subjects", "emails.>")
	app.holdfast("job", "add", "EMAILS", "send", marker)
	s.helm("upgrade", "--wait")
	s.awaitRollout(3)
	if !slices.Equal(pods, s.nodes()) {
		s.t.Error("an upgrade without changes has replaced pods")
	}
	s.command("helm", "uninstall", "holdfast")
	s.awaitNoNodes()
	s.helm("install", "--wait")
	if !maps.Equal(secret, s.api.secret("holdfast")) {
		s.t.Error("the Secret has changed")
	}
	s.requireFirstJob(app)
}

func (s *site) requireLockedPods() {
	stranger := s.addHost()
	for _, p := range s.nodes() {
		requireLocked(s.t, stranger, p.host)
	}
}

// addOptions turns on TLS and further users in a running release, and then changes a password.
func (s *site) addOptions() {
	s.helm("upgrade", "--values", s.box.write(s.t, "values.yaml", chartValues), "--wait")
	s.awaitRollout(3)
	const password = `1 "quoted" $dollar\`
	must(s.t, s.api.call(http.MethodPatch, "secrets/holdfast", object{"stringData": object{"operator-password": password}}, nil))
	s.helm("upgrade", "--reuse-values")
	operator := s.shell("NATS_URL="+serviceName, "NATS_CA=/ca.crt", "NATS_USER=operator", "NATS_PASSWORD="+password)
	s.await("the new password", func() bool { return operator.succeeds("holdfast", "queue", "info", "EMAILS") })
	s.command("helm", "uninstall", "holdfast")
	s.awaitNoNodes()
}

func (s *site) requireFirstJob(client *container) {
	s.t.Helper()
	if out := client.holdfast("queue", "peek", "EMAILS"); !strings.Contains(out, marker) {
		s.t.Errorf("the job is missing:\n%s", out)
	}
}

// applyPlainManifest applies today's manifest over that of the previous release, and then adds a login as the manual says. It
// also adds TLS with the variables of the production recipe. It uses the Secret and the volumes that the chart has left.
func (s *site) applyPlainManifest() {
	released := stdout(s.t, "git", "-c", "safe.directory=*", "show", os.Getenv("PREVIOUS_RELEASE")+":docs/deploy/kubernetes.yaml")
	released = strings.Replace(released, "replicas: 3", "replicas: 0", 1) // today's image needs the variable from the start
	s.command("kubectl", "apply", "-f", s.box.write(s.t, "released.yaml", released))
	s.command("kubectl", "set", "env", "statefulset/holdfast", "HOLDFAST_ALLOW_ANONYMOUS=true")
	s.command("kubectl", "scale", "statefulset/holdfast", "--replicas=3")
	s.await("the released pods", func() bool { return s.readyNodes() == 3 })
	s.command("kubectl", "apply", "-f", deployDir+"/kubernetes.yaml")
	s.awaitRollout(3)
	client := s.shell("NATS_URL=holdfast", "NATS_TOKEN="+clientToken)
	s.requireFirstJob(client)
	must(s.t, s.api.call(http.MethodPatch, "secrets/holdfast", object{"stringData": object{"client-token": clientToken}}, nil))
	s.command("kubectl", "set", "env", "statefulset/holdfast", "HOLDFAST_ALLOW_ANONYMOUS-")
	s.awaitRollout(3)
	s.requireLockedPods()
	s.command("kubectl", "patch", "statefulset/holdfast", "--patch", `spec: {template: {spec: {
  volumes: [{name: tls, secret: {secretName: holdfast-tls}}],
  containers: [{name: holdfast, volumeMounts: [{name: tls, mountPath: /tls}], env: [
    {name: HOLDFAST_ADMIN_TLS_CERT, value: /tls/tls.crt}, {name: HOLDFAST_ADMIN_TLS_KEY, value: /tls/tls.key}]}]}}}`)
	s.awaitRollout(3)
	s.requireFirstJob(client)
	s.operate()
}
