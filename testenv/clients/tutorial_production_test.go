package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A production is a node with the TLS and the users of docs/operations/production.md.
type production struct {
	cluster
	dir string
}

// startProduction follows the recipe for the queue of a tutorial, and for FLOWS, which its workflows use.
func startProduction(t *testing.T, queue string, moreUsers ...string) production {
	t.Helper()
	page, err := os.ReadFile("../../docs/operations/production.md")
	check(t, err)
	forBothQueues := func(text string) string {
		return strings.NewReplacer("EMAILS", queue, "emails", strings.ToLower(queue)).Replace(text) + "\n" +
			strings.NewReplacer("EMAILS", "FLOWS", "emails", "flows").Replace(text)
	}
	_, config, _ := strings.Cut(string(page), "\n# nats.conf\n")
	config, _, _ = strings.Cut(config, "```")
	config = strings.Replace(config, "users: [", "users: ["+strings.Join(moreUsers, ""), 1)
	config = regexp.MustCompile(`(?i)"[^" ]*emails[^" ]*"`).ReplaceAllStringFunc(config, forBothQueues)
	var passwords []byte
	for _, user := range regexp.MustCompile(`user: (\w+), password: \$(\w+)`).FindAllStringSubmatch(config, -1) {
		passwords = fmt.Appendf(passwords, "%s=secret-of-%s\n", user[2], user[1])
	}

	p := production{dir: t.TempDir()}
	path := filepath.Join(p.dir, "nats.conf")
	check(t, os.WriteFile(path, []byte(strings.ReplaceAll(config, "/etc/holdfast", p.dir)), 0o600))
	check(t, os.WriteFile(filepath.Join(p.dir, "passwords.conf"), passwords, 0o600))
	openssl := exec.CommandContext(bounded(t), "openssl", strings.Fields(`req -x509 -nodes -subj /CN=holdfast
		-newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout server-key.pem -out server.pem
		-addext subjectAltName=IP:127.0.0.1,DNS:localhost -addext keyUsage=digitalSignature,keyCertSign`)...)
	openssl.Dir = p.dir
	check(t, openssl.Run())
	p.cluster = startClusterIn(t, t.TempDir(), 1, "--nats-config", path)
	p.url = strings.Replace(p.url, "nats://", "tls://", 1)
	p.as("operator").run(t, "sh", "-ec", forBothQueues(regexp.MustCompile(`(?m)^holdfast queue add .*`).FindString(string(page))))
	return p
}

// as returns the cluster with the variables of a user.
func (p production) as(user string) cluster {
	c := p.cluster
	c.env = []string{"NATS_CA=" + filepath.Join(p.dir, "server.pem"), "NATS_USER=" + user, "NATS_PASSWORD=secret-of-" + user}
	if user != "operator" {
		c.env = append(c.env, "NATS_INBOX_PREFIX=_INBOX_"+user)
	}
	return c
}

func (p pythonProject) testInProduction(t *testing.T) {
	server := startProduction(t, "MAIL")
	p.cluster = server.as("scheduler")
	stop := p.background(t, p.tool(t, "holdfast-mq", "mail"))
	p.cluster = server.as("caller")
	p.prints(t, "sent welcome to ada@example.com\n2\n", "python", "mail.py")
	checkOrder(t, server.as("operator").run(t, "sh", "-c", "holdfast schedule ls"), "digest", "0 8 * * *")
	check(t, stop())
	p.cluster = server.as("parent")
	if os.Getenv("SOAK") == "1" {
		if out, err := p.tool(t, "python", "workflows.py").Output(); err != nil || string(out) != pythonWorkflowsOutput {
			t.Errorf("workflows.py: %v\n%s", err, out)
		}
	}
}

func (p nodeProject) testInProduction(t *testing.T) {
	server := startProduction(t, "MAIL")
	p.server = server.as("scheduler")
	p.startWorker(t)
	p.server = server.as("caller")
	p.prints(t, "sent welcome to ada@example.com\n2\n", "main.js")
	p.server = server.as("parent")
	if os.Getenv("SOAK") == "1" {
		if out, err := p.command(t, "node", "workflows.js").Output(); err != nil || string(out) != typeScriptWorkflowsOutput {
			t.Errorf("workflows.js: %v\n%s", err, out)
		}
	}
}
