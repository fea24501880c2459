package guest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// A node stands for a host. It has its own address and its own copy of the unit.
type node struct {
	unit, address string
	adminPort     int
}

var (
	cluster = []node{{"holdfast", "10.0.2.15", 8222}, {"n2", "10.0.2.16", 8223}, {"n3", "10.0.2.17", 8224}}
	single  = node{"single", "10.0.2.18", 8225}
	control = node{"control", "10.0.2.19", 8226}
)

const (
	clientToken = "the-token-of-the-clients"
	adminToken  = "the-token-of-the-operator"
	// tokenVariables are the lines of the shipped file that a single node keeps.
	tokenVariables = "HOLDFAST_CLIENT_TOKEN_FILE=/etc/holdfast/client.token\nHOLDFAST_ADMIN_TOKEN_FILE=/etc/holdfast/admin.token\n"
)

func (n node) clientAddress() string { return n.address + ":4222" }

// get returns a command that requests a path of the admin listener.
func (n node) get(path string) string {
	return fmt.Sprintf("curl -sS --fail-with-body --oauth2-bearer %s '127.0.0.1:%d%s'", adminToken, n.adminPort, path)
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(checkout + "/" + path)
	must(t, err)
	return string(text)
}

// manualBlock returns the first code block below a heading of the page on installation.
func manualBlock(t *testing.T, heading string) string {
	match := regexp.MustCompile("(?s)# " + heading + "\n.*?```\\w+\n(.*?)```").FindStringSubmatch(readFile(t, "docs/operations/install.md"))
	if match == nil {
		t.Fatalf("the manual has no code below %q", heading)
	}
	return match[1]
}

// clusterVariables returns the shipped file of variables, with the guest's addresses.
func clusterVariables(t *testing.T) string {
	addresses := strings.NewReplacer("192.0.2.1", cluster[0].address, "192.0.2.2", cluster[1].address, "192.0.2.3", cluster[2].address)
	return addresses.Replace(readFile(t, "docs/deploy/holdfast.env"))
}

// installFirst installs and starts the first node with the manual's commands.
func (m *machine) installFirst() {
	m.writeFile("docs/deploy/holdfast.env", clusterVariables(m.t))
	m.run("echo " + clientToken + " >client.token; echo " + adminToken + " >admin.token")
	m.run("mv holdfast /usr/local/bin/; holdfast secret new >cluster.secret\n" + manualBlock(m.t, "systemd"))
}

// installCopy installs the shipped unit under another name, and does not start it.
func (m *machine) installCopy(n node, variables string) {
	paths := strings.NewReplacer("holdfast.env", n.unit+".env", "/var/lib/holdfast", "/var/lib/"+n.unit,
		"StateDirectory=holdfast", "StateDirectory="+n.unit)
	m.writeFile("/etc/systemd/system/"+n.unit+".service", paths.Replace(readFile(m.t, "docs/deploy/holdfast.service")))
	m.writeFile("/etc/holdfast/"+n.unit+".env", fmt.Sprintf(
		"%s\nHOLDFAST_BIND=%s\nHOLDFAST_NODE_ID=%s\nHOLDFAST_ZONE=%s\nHOLDFAST_ADMIN_LISTEN=127.0.0.1:%d\nHOLDFAST_DISK_BALLAST=0",
		variables, n.address, n.unit, n.unit, n.adminPort))
	m.run("systemctl enable --no-reload " + n.unit)
}

// installSingle installs a cluster of one on its own disk, with the manual's drop-in and further directives.
func (m *machine) installSingle(n node, disk, fileSystem, directives string) {
	dir := "/srv/" + n.unit
	dropIn := strings.ReplaceAll(manualBlock(m.t, "Change the unit's flags"), "/srv/holdfast", dir)
	m.writeFile("/etc/systemd/system/"+n.unit+".service.d/override.conf", dropIn+directives)
	m.run(fmt.Sprintf("mkfs.%[3]s -q %[1]s; echo '%[1]s %[2]s %[3]s defaults' >>/etc/fstab; mount -m %[2]s; chown holdfast: %[2]s",
		disk, dir, fileSystem))
	m.installCopy(n, tokenVariables+"HOLDFAST_DATA_DIR=/overridden")
}
