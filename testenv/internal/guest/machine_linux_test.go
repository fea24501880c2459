package guest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// patience bounds each wait, and allows for emulation on a busy host.
	patience   = 30 * time.Minute
	sshAddress = "10.0.2.15:22"

	kernelArguments = "root=/dev/nvme0n1 rootwait rw rootflags=noinit_itable panic=-1 console=ttyS0 quiet net.ifnames=0 mitigations=off " +
		"lsm=capability tsc=reliable init_on_alloc=0 audit=0 cryptomgr.notests systemd.ssh_auto=no systemd.mask=getty.target " +
		"systemd.mask=timers.target systemd.mask=ldconfig.service systemd.mask=e2scrub_reap.service " +
		"systemd.mask=systemd-logind.service systemd.mask=systemd-hwdb-update.service"
)

// A machine is a guest with two empty disks, vda and vdb. Root's home has the server and docs/deploy.
type machine struct {
	t          *testing.T
	image, dir string
	forwards   map[string]string // from an address of the guest to one on the host's loopback
	qemu       *process.Child
}

func startMachine(t *testing.T, addresses []string) *machine {
	m := &machine{t: t, image: buildImage(t), dir: t.TempDir(), forwards: make(map[string]string)}
	ports := freeport.New(t)
	for _, address := range append(addresses, sshAddress) {
		local, err := ports.Address()
		must(t, err)
		m.forwards[address] = local
	}
	runOnHost(t, "qemu-img", "create", "-f", "qcow2", "-b", m.image+"/disk", "-F", "raw", m.dir+"/root")
	runOnHost(t, "tar", "-cf", m.dir+"/vdc", "-C", checkout, "docs/deploy", "-C", filepath.Dir(buildServer(t, "amd64")), "holdfast")
	runOnHost(t, "truncate", "-s", "2G", m.dir+"/vda", m.dir+"/vdb", m.dir+"/vdc")
	t.Cleanup(func() {
		if m.qemu == nil {
			return
		}
		journal, _ := m.try("journalctl -o short-precise")
		m.cutPower()
		must(t, os.WriteFile(filepath.Join(t.ArtifactDir(), "journal.log"), []byte(journal), 0o600))
	})
	m.boot()
	m.run(`test -z "$(ip route show default)"; tar -xf /dev/vdc`)
	return m
}

func (m *machine) boot() {
	network := "user,model=virtio,restrict=on,ipv6=off"
	for address, local := range m.forwards {
		network += ",hostfwd=tcp:" + local + "-" + address
	}
	// With -icount, the guest's clock counts instructions, so a busy host causes no timeouts.
	args := strings.Fields("-accel tcg -icount shift=0 -cpu Nehalem -smp 1 -m 2560 -nodefaults -display none -no-reboot " +
		"-serial stdio -device virtio-rng-pci -device nvme,serial=root,drive=root")
	args = append(args, "-nic", network, "-kernel", m.image+"/kernel", "-append", kernelArguments,
		"-drive", "id=root,format=qcow2,if=none,file="+m.dir+"/root")
	for _, disk := range []string{"vda", "vdb", "vdc"} {
		args = append(args, "-drive", "format=raw,if=virtio,file="+filepath.Join(m.dir, disk))
	}
	var err error
	m.qemu, err = process.StartChild(filepath.Join(m.t.ArtifactDir(), "console.log"), nil, "qemu-system-x86_64", args...)
	must(m.t, err)
	poll.Within(m.t, patience, "the boot", func() error {
		select {
		case <-m.qemu.Done():
			m.t.Fatalf("qemu has exited:\n%s", m.qemu.Tail(2000))
		case <-time.After(2 * time.Second):
		}
		_, err := m.try("true")
		return err
	})
}

func (m *machine) cutPower() { must(m.t, m.qemu.Kill()) }

// try runs commands as root until one fails. All calls during one boot share a connection.
func (m *machine) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	host, port, _ := net.SplitHostPort(m.forwards[sshAddress])
	args := strings.Fields("-q -F none -o IdentitiesOnly=yes -o IdentityAgent=none -o BatchMode=yes -o ConnectTimeout=30 " +
		"-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o KexAlgorithms=curve25519-sha256 " +
		"-o ControlMaster=auto -o ControlPersist=600")
	args = append(args, "-S", fmt.Sprint(m.dir, "/ssh", m.qemu.PID()), "-i", m.image+"/key", "-p", port, "root@"+host, "set -e\n"+script)
	ssh := exec.CommandContext(ctx, "ssh", args...)
	ssh.WaitDelay = time.Minute
	out, err := ssh.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run requires commands to succeed, and their output to have each of the texts.
func (m *machine) run(script string, texts ...string) {
	m.t.Helper()
	out, err := m.try(script)
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	for _, text := range texts {
		if !strings.Contains(out, text) {
			m.t.Errorf("%s: the output lacks %q:\n%s", script, text, out)
		}
	}
}

// await repeats a command until it succeeds.
func (m *machine) await(command string) {
	m.t.Helper()
	m.run("until " + command + "; do sleep 1; done")
}

func (m *machine) writeFile(path, text string) {
	m.t.Helper()
	m.run(fmt.Sprintf("mkdir -p %s; cat >%s <<'END'\n%s\nEND", filepath.Dir(path), path, text))
}
