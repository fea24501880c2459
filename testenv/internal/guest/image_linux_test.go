package guest

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	checkout = "../../.."
	suite    = "trixie"
	packages = "systemd-sysv,udev,dbus,kmod,procps,iproute2,curl,sudo,openssh-server,e2fsprogs,xfsprogs," +
		"linux-image-cloud-amd64,tiny-initramfs"
)

// The network has an address for each node, and neither a gateway nor a name server.
var imageFiles = map[string]string{
	"etc/hostname":                     "n1\n",
	"etc/hosts":                        "127.0.0.1 localhost n1\n",
	"etc/resolv.conf":                  "",
	"etc/ssh/sshd_config.d/guest.conf": "UsePAM no\n",
	"etc/systemd/network/eth0.network": "[Match]\nName=eth0\n[Network]\nIPv6AcceptRA=no\nLinkLocalAddressing=no\n" +
		"Address=10.0.2.15/24\nAddress=10.0.2.16/24\nAddress=10.0.2.17/24\nAddress=10.0.2.18/24\nAddress=10.0.2.19/24\n",
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func requireStage(t *testing.T) {
	t.Helper()
	if os.Getenv("GUEST") == "" {
		t.Skip("run it with make guest")
	}
}

// runOnHost returns the output of a command that must succeed.
func runOnHost(t *testing.T, command ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// buildServer returns the path of a binary that is linked like a release.
func buildServer(t *testing.T, architecture string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "holdfast")
	runOnHost(t, "env", "CGO_ENABLED=0", "GOARCH="+architecture, "go", "build", "-C", checkout, "-ldflags=-s -w", "-o", path, "./cmd/holdfast")
	return path
}

// buildImage returns a cached directory with the files disk, kernel and key.
func buildImage(t *testing.T) string {
	t.Helper()
	recipe := sha256.Sum256(fmt.Append(nil, suite, packages, imageFiles))
	dir, err := filepath.Abs(fmt.Sprintf("%s/.cache/guest/%x", checkout, recipe[:6]))
	must(t, err)
	if _, err := os.Stat(dir + "/disk"); err == nil {
		return dir
	}
	mirrors := strings.Fields(runOnHost(t, "apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"))
	if len(mirrors) == 0 {
		t.Fatal("apt knows no Debian mirror; run this on Debian, after apt-get update")
	}
	must(t, os.RemoveAll(dir))
	must(t, os.MkdirAll(dir, 0o700))
	root := filepath.Join(t.TempDir(), "root")
	// Its mounts are private and end with it. The kernel reads NVMe without an initrd.
	runOnHost(t, "env", "INITRD=No", "unshare", "--mount", "mmdebstrap", "--variant=essential", "--architectures=amd64",
		"--include="+packages, "--dpkgopt=force-unsafe-io", "--dpkgopt=path-exclude=/usr/share/locale/*", suite, root, mirrors[0])
	for name, text := range imageFiles {
		must(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
	}
	runOnHost(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "guest", "-f", dir+"/key")
	runOnHost(t, "install", "-D", "-m", "600", dir+"/key.pub", root+"/root/.ssh/authorized_keys")
	runOnHost(t, "systemctl", "--root", root, "enable", "systemd-networkd", "systemd-networkd-wait-online")
	runOnHost(t, "cp", "--dereference", root+"/vmlinuz", dir+"/kernel")
	runOnHost(t, "mkfs.ext4", "-q", "-d", root, dir+"/partial", "12G")
	must(t, os.Rename(dir+"/partial", dir+"/disk"))
	return dir
}
