package main

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.yaml.in/yaml/v3"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/secret"
)

// A deployment is how a file under docs/deploy starts a node.
type deployment struct {
	args  []string // after the program's name
	env   map[string]string
	grace string // how long a stop may take, as a Go duration; empty if the file does not say
}

func deployFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "..", "docs", "deploy", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// lineValue returns the rest of the line that begins with prefix.
func lineValue(t *testing.T, text, prefix string) string {
	t.Helper()
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, prefix); ok {
			return strings.TrimSpace(value)
		}
	}
	t.Fatalf("no line begins with %q", prefix)
	return ""
}

// variables returns the HOLDFAST_ variables that an environment file or a Dockerfile sets.
func variables(text string) map[string]string {
	env := make(map[string]string)
	for _, m := range regexp.MustCompile(`(?m)^(?:ENV )?(HOLDFAST_\w+)=(.*)$`).FindAllStringSubmatch(text, -1) {
		env[m[1]] = m[2]
	}
	return env
}

var credentialVariables = []string{secretVariable, config.ClientTokenVariable, operate.TokenVariable}

// config checks the deployment with the real parser and returns the node's configuration.
func (d deployment) config(t *testing.T) node.Config {
	t.Helper()
	if len(d.args) == 0 || d.args[0] != "serve" {
		t.Fatalf("the command is %q, want serve", d.args)
	}
	_, flags, _ := try(t, "serve", "--help")
	_, probeFlags, _ := try(t, "health", "--help")
	flags += probeFlags
	for name, value := range d.env {
		if !slices.Contains(credentialVariables, name) && !strings.Contains(flags, "($"+name+")") {
			t.Errorf("%s is not a setting", name)
		}
		t.Setenv(name, value)
	}
	cfg, err := parsed(t, d.args[1:]...)
	if err != nil {
		t.Fatal(err)
	}
	usable := cfg
	usable.Logger = zap.NewNop()
	for _, path := range []*string{&usable.ClusterSecretFile, &usable.AdminTokenFile, &usable.ClientTokenFile} {
		if *path != "" {
			*path = filepath.Join(t.TempDir(), "credential")
			if err := os.WriteFile(*path, []byte(secret.New()), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := usable.Validate(); err != nil {
		t.Error(err)
	}
	hasTokens := cfg.ClientToken+cfg.ClientTokenFile != "" && config.HasAdminToken(&cfg)
	if isCluster := len(cfg.Join) > 0; cfg.AllowAnonymous || (isCluster && !hasTokens) {
		t.Error("the nodes lack a client token or an admin token, or allow anonymous clients")
	}
	if grace, _ := time.ParseDuration(d.grace); d.grace != "" && (grace < time.Hour || cfg.Copies != 3) {
		t.Errorf("%d copies, and a kill after %s; want 3, and an hour to pass them on", cfg.Copies, d.grace)
	}
	return cfg
}

func TestSystemdUnitStartsANode(t *testing.T) {
	unit := deployFile(t, "holdfast.service")
	cfg := deployment{
		args:  strings.Fields(lineValue(t, unit, "ExecStart="))[1:],
		env:   variables(deployFile(t, "holdfast.env")),
		grace: lineValue(t, unit, "TimeoutStopSec=") + "s",
	}.config(t)
	if want := "/var/lib/" + lineValue(t, unit, "StateDirectory="); cfg.DataDir != want {
		t.Errorf("the data directory is %s, but only %s is writable", cfg.DataDir, want)
	}
	if lineValue(t, unit, "Type=") != "notify" || lineValue(t, unit, "TimeoutStartSec=") != "infinity" {
		t.Error("a start does not wait until the node has caught up")
	}
	if cfg.AdminListen != "0.0.0.0:8222" {
		t.Errorf("the archiver cannot reach the admin listener at %s", cfg.AdminListen)
	}
	if cfg.Bind == "" || len(cfg.Join) == 0 {
		t.Errorf("bind %q, join %q: the environment file has no effect", cfg.Bind, cfg.Join)
	}
}

func TestDockerfileStartsANode(t *testing.T) {
	text := deployFile(t, "Dockerfile")
	if !strings.Contains(text, "DOCKER_BUILDKIT=1\"\nFROM --platform=$BUILDPLATFORM ") {
		t.Error("the image must cross-compile without emulation, and name the remedy for a builder that cannot")
	}
	d := deployment{env: variables(text)}
	if err := json.Unmarshal([]byte(lineValue(t, text, "CMD ")), &d.args); err != nil {
		t.Fatal(err)
	}
	if cfg, volume := d.config(t), lineValue(t, text, "VOLUME "); cfg.DataDir != volume {
		t.Errorf("the data directory is %s, but the volume is %s", cfg.DataDir, volume)
	}
}

func TestComposeFileStartsACluster(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Command     []string          `yaml:"command"`
			Environment map[string]string `yaml:"environment"`
			Grace       string            `yaml:"stop_grace_period"`
			Memory      string            `yaml:"mem_limit"`
			Ports       []string          `yaml:"ports"`
		} `yaml:"services"`
	}
	if err := yaml.Unmarshal([]byte(deployFile(t, "compose.yaml")), &file); err != nil || len(file.Services) != 3 {
		t.Fatalf("%d services, %v", len(file.Services), err)
	}
	names := slices.Sorted(maps.Keys(file.Services))
	onLoopback := regexp.MustCompile(`^127\.0\.0\.1:\d+:4222 127\.0\.0\.1:\d+:8222$`)
	for name, service := range file.Services {
		env := variables(deployFile(t, "Dockerfile"))
		for key, value := range service.Environment {
			if slices.Contains(credentialVariables, key) {
				value = secret.New()
			} else if _, fallback, ok := strings.Cut(value, ":-"); ok {
				value = strings.TrimSuffix(fallback, "}")
			}
			env[key] = value
		}
		cfg := deployment{args: service.Command, env: env, grace: service.Grace}.config(t)
		if service.Memory == "" {
			t.Errorf("%s has no memory limit, so it budgets half of the host", name)
		}
		if cfg.Advertise != name || !slices.Equal(cfg.Join, names) || cfg.BootstrapExpect != len(names) {
			t.Errorf("%s advertises %s, joins %v and expects %d", name, cfg.Advertise, cfg.Join, cfg.BootstrapExpect)
		}
		if ports := strings.Join(service.Ports, " "); !onLoopback.MatchString(ports) {
			t.Errorf("%s publishes %q, want the ports of clients and of the console on the host's loopback", name, ports)
		}
	}
}

// kubernetesObject has the fields of a Service and of a StatefulSet that the node depends on.
type kubernetesObject struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		ClusterIP       string                `yaml:"clusterIP"`
		PublishNotReady bool                  `yaml:"publishNotReadyAddresses"`
		PodManagement   string                `yaml:"podManagementPolicy"`
		Updates         struct{ Type string } `yaml:"updateStrategy"`
		Template        struct {
			Spec struct {
				Grace      string `yaml:"terminationGracePeriodSeconds"`
				Containers []struct {
					Args      []string
					Env       []struct{ Name, Value string }
					Resources struct{ Requests, Limits struct{ Memory string } }
				}
			}
		}
	}
}

func TestStatefulSetStartsACluster(t *testing.T) {
	objects := make(map[string]kubernetesObject)
	for dec := yaml.NewDecoder(strings.NewReader(deployFile(t, "kubernetes.yaml"))); ; {
		var o kubernetesObject
		if err := dec.Decode(&o); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		objects[o.Kind+"/"+o.Metadata.Name] = o
	}
	set := objects["StatefulSet/holdfast"].Spec
	if set.PodManagement != "Parallel" || len(set.Template.Spec.Containers) != 1 {
		t.Fatalf("StatefulSet: %+v", set)
	}
	container := set.Template.Spec.Containers[0]
	if r := container.Resources; r.Limits.Memory == "" || r.Limits != r.Requests {
		t.Errorf("memory %+v: the node may use more than it requests, and is then evicted first", r)
	}
	d := deployment{env: variables(deployFile(t, "Dockerfile")), grace: set.Template.Spec.Grace + "s"}
	downward := map[string]string{"POD_NAME": "holdfast-0", "POD_IP": "192.0.2.1"}
	d.args = container.Args
	for _, v := range container.Env {
		if strings.HasPrefix(v.Name, "HOLDFAST_") {
			d.env[v.Name] = v.Value
		}
		if slices.Contains(credentialVariables, v.Name) {
			d.env[v.Name] = secret.New()
		}
		for i, arg := range d.args {
			d.args[i] = strings.ReplaceAll(arg, "$("+v.Name+")", downward[v.Name])
		}
	}
	// What Kubernetes sets for a Service named holdfast, if service links are on.
	t.Setenv("HOLDFAST_PORT", "tcp://192.0.2.9:4222")
	t.Setenv("HOLDFAST_SERVICE_HOST", "192.0.2.9")
	cfg := d.config(t)
	if set.Updates.Type != "RollingUpdate" || !cfg.KeepQuorum {
		t.Errorf("update strategy %q, --keep-quorum=%t; want a rolling update that is safe", set.Updates.Type, cfg.KeepQuorum)
	}
	ready := objects["Service/"+d.env["HOLDFAST_READY_NODES"]].Spec
	if ready.ClusterIP != "None" || ready.PublishNotReady {
		t.Error("HOLDFAST_READY_NODES is not a headless Service that lists only the ready pods")
	}
	seeds := objects["Service/"+strings.Join(cfg.Join, ",")].Spec
	if seeds.ClusterIP != "None" || !seeds.PublishNotReady {
		t.Errorf("--join %v is not a headless Service that lists pods that are not ready", cfg.Join)
	}
}
