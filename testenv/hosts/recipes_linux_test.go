package hosts

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A recipe is the outcome of a procedure in the manual. The tests of Kubernetes cover the manifest and the chart.
type recipe struct {
	nodes []launch
	// client is the token that the procedure gives to programs, and admin the one that it gives to the operator.
	client, admin string
}

// A launch is the arguments and the variables of one node.
type launch struct{ args, env []string }

// A rehearsal has three hosts for nodes, whose names and addresses are those of the recipes, and one for their clients.
type rehearsal struct {
	t         *testing.T
	bin, logs string
	dir       string // where the recipe's commands run
	hosts     []*host
	outside   *host
}

func TestRecipesEndWithALogin(t *testing.T) {
	if os.Getenv("HOSTS") != "1" {
		t.Skip("needs network namespaces; run `make hosts`")
	}
	box := enterSandbox(t)
	if box == nil {
		return
	}
	n := newNetwork(t, box.dir)
	hosts, outside := []*host{n.addHost(), n.addHost(), n.addHost()}, n.addHost()
	n.writeNames("192.0.2.1 n1 a\n192.0.2.2 n2 b\n192.0.2.3 n3 c\n")
	t.Setenv("PATH", box.dir+":"+os.Getenv("PATH"))
	for name, follow := range map[string]func(*rehearsal) recipe{
		"image": (*rehearsal).image, "compose": (*rehearsal).compose, "systemd": (*rehearsal).systemd, "serve": (*rehearsal).serve,
	} {
		t.Run(name, func(t *testing.T) {
			k := &rehearsal{
				t: t, bin: filepath.Join(box.dir, "holdfast"), logs: filepath.Join(box.logs, name), dir: t.TempDir(),
				hosts: hosts, outside: outside,
			}
			r := follow(k)
			k.requireRefusal(r.nodes[0])
			k.requireLogins(r)
		})
	}
}

func (k *rehearsal) read(path string) string {
	text, err := os.ReadFile(path)
	must(k.t, err)
	return string(text)
}

// block returns the first code block below a heading of a page.
func (k *rehearsal) block(page, heading string) string {
	text := k.read(moduleRoot + "/docs/operations/" + page)
	match := regexp.MustCompile("(?s)# " + heading + "\n.*?```sh\n(.*?)```").FindStringSubmatch(text)
	if match == nil {
		k.t.Fatalf("%s has no code below %q", page, heading)
	}
	return match[1]
}

func (k *rehearsal) shell(script string) []string {
	return strings.Fields(stdout(k.t, "bash", "-ec", "cd "+k.dir+"\n"+script))
}

// variables returns the settings in an environment file or a Dockerfile.
func variables(text string) (env []string) {
	for _, match := range regexp.MustCompile(`(?m)^(?:ENV )?(HOLDFAST_\w+=.*)$`).FindAllStringSubmatch(text, -1) {
		env = append(env, match[1])
	}
	return env
}

// image replaces docker with a function that prints the variables that a detached container would get.
func (k *rehearsal) image() recipe {
	out := k.shell(`docker() {
		if [[ $2 == --rm ]]; then "${@:3}"; return; fi
		for (( ; $#; )); do [[ $1 != -e ]] || echo "$2=${!2}"; shift; done
	}` + "\n" + k.block("docker.md", "One node") + `printenv NATS_TOKEN HOLDFAST_ADMIN_TOKEN`)
	env, tokens := out[:len(out)-2], out[len(out)-2:]
	env = append(variables(k.read(deployDir+"/Dockerfile")), env...)
	return recipe{nodes: []launch{{[]string{"serve"}, env}}, client: tokens[0], admin: tokens[1]}
}

func (k *rehearsal) compose() recipe {
	tokens := k.shell("mkdir -p docs/deploy; docker() { :; }\n" + k.block("docker.md", "Three nodes") +
		`printenv NATS_TOKEN; . ./.env; echo "$HOLDFAST_ADMIN_TOKEN"`)
	var file struct {
		Services map[string]struct {
			Command     []string
			Environment map[string]string
		}
	}
	must(k.t, yaml.Unmarshal([]byte(k.read(deployDir+"/compose.yaml")), &file))
	r := recipe{client: tokens[0], admin: tokens[1]}
	for _, h := range k.hosts {
		service, env := file.Services[h.name], variables(k.read(deployDir+"/Dockerfile"))
		for name, value := range service.Environment { // Compose expands variables as a shell does
			env = append(env, k.shell(fmt.Sprintf(". docs/deploy/.env; echo %s=%s", name, value))...)
		}
		r.nodes = append(r.nodes, launch{service.Command, env})
	}
	return r
}

// createFiles writes the three files that the manual asks for.
func (k *rehearsal) createFiles() recipe {
	tokens := k.shell("for f in cluster.secret client.token admin.token; do holdfast secret new >$f; done; cat client.token admin.token")
	return recipe{client: tokens[0], admin: tokens[1]}
}

// systemd runs the commands that install files, below the rehearsal's directory.
func (k *rehearsal) systemd() recipe {
	r := k.createFiles()
	deploy, err := filepath.Abs(deployDir)
	must(k.t, err)
	paths := strings.NewReplacer("/etc/", k.dir+"/etc/", "docs/deploy", deploy, "-g holdfast", "", "/var/lib/holdfast", "data")
	k.shell(`mkdir -p etc/systemd/system; sudo() { [[ $1 != install ]] || "$@"; }` + "\n" + paths.Replace(k.block("install.md", "systemd")))
	unit := paths.Replace(k.read(k.dir + "/etc/systemd/system/holdfast.service"))
	args := strings.Fields(regexp.MustCompile(`(?m)^ExecStart=\S+ (.*)`).FindStringSubmatch(unit)[1])
	env := variables(paths.Replace(k.read(k.dir + "/etc/holdfast/holdfast.env")))
	for _, h := range k.hosts {
		r.nodes = append(r.nodes, launch{args, append(slices.Clone(env), "HOLDFAST_BIND="+h.addr.String())})
	}
	return r
}

func (k *rehearsal) serve() recipe {
	r := k.createFiles()
	for _, h := range k.hosts {
		command := strings.NewReplacer("ADDR", h.addr.String(), "\\\n", "", "-file ", "-file="+k.dir+"/").
			Replace(k.block("clustering.md", "Start a cluster"))
		r.nodes = append(r.nodes, launch{args: strings.Fields(command)[1:]})
	}
	return r
}

// command returns the arguments with which nsenter starts a node. Its ID and data directory are its host's own.
func (k *rehearsal) command(h *host, l launch) []string {
	own := []string{"--node-id", h.name, "--data-dir", filepath.Join(k.dir, h.name), "--memory=256MiB", "--disk-ballast=0"}
	return h.enter(slices.Concat([]string{"env"}, l.env, []string{k.bin}, l.args, own)...)
}

// requireRefusal starts a node without its client token.
func (k *rehearsal) requireRefusal(l launch) {
	isToken := func(s string) bool {
		return strings.HasPrefix(s, "HOLDFAST_CLIENT_") || strings.HasPrefix(s, "--client-token")
	}
	l = launch{slices.DeleteFunc(slices.Clone(l.args), isToken), slices.DeleteFunc(slices.Clone(l.env), isToken)}
	node := startChild(k.t, k.logs+"-refused.log", "nsenter", k.command(k.hosts[0], l)...)
	poll.For(k.t, "the node to exit", func() bool { return !node.Running() })
	out := node.Tail(4000)
	if node.ExitCode() != 2 || !strings.Contains(out, "HOLDFAST_CLIENT_TOKEN") || !strings.Contains(out, "--allow-anonymous") {
		k.t.Errorf("without a client token: exit code %d, %s", node.ExitCode(), out)
	}
	if _, err := os.Stat(filepath.Join(k.dir, k.hosts[0].name)); !errors.Is(err, fs.ErrNotExist) {
		k.t.Errorf("the data directory of the node that did not start: %v", err)
	}
}

// succeeds runs a command on a host, with one variable.
func (k *rehearsal) succeeds(h *host, variable string, args ...string) func() error {
	return func() error {
		out, err := exec.Command("nsenter", append(h.enter("env", variable, k.bin), args...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
}

// requireLogins starts the nodes and a gateway. They must serve those who have the tokens, and nobody else.
func (k *rehearsal) requireLogins(r recipe) {
	hosts := k.hosts[:len(r.nodes)]
	for i, h := range hosts {
		startChild(k.t, k.logs+"-"+h.name+".log", "nsenter", k.command(h, r.nodes[i])...)
	}
	client, admin, first := "NATS_TOKEN="+r.client, "HOLDFAST_ADMIN_TOKEN="+r.admin, hosts[0].addr.String()
	for _, h := range hosts {
		poll.Within(k.t, stall, h.name+" to be ready", k.succeeds(h, admin, "health"))
		requireLocked(k.t, k.outside, h)
	}
	must(k.t, k.succeeds(k.outside, client, "queue", "add", "EMAILS", "--server", first)())
	must(k.t, k.succeeds(hosts[0], admin, "backup", filepath.Join(k.dir, "jobs.backup"))())

	gateway, enqueue := first+":8080", "POST /v1/queues/EMAILS/tasks/send"
	startChild(k.t, k.logs+"-gateway.log", "nsenter",
		hosts[0].enter("env", client, k.bin, "http", "--server", first, "--listen", gateway, "--allow-plaintext", "--allow-host", first)...)
	poll.For(k.t, "the gateway", func() bool { return k.outside.httpStatus(k.t, gateway, "GET /", "") != 0 })
	requireToken(k.t, k.outside, gateway, enqueue, "GET /v1/queues/EMAILS/jobs/1")
	if status := k.outside.httpStatus(k.t, gateway, enqueue, r.client); status/100 != http.StatusOK/100 {
		k.t.Errorf("an enqueue with the client token: status %d", status)
	}
}
