package hosts

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const moduleRoot = "../.."

// Variables that the test passes to its copy inside the namespaces.
const (
	dirVariable  = "HOSTS_DIR"
	logsVariable = "HOSTS_LOGS"
)

// A sandbox is the test's own user, network and mount namespaces.
type sandbox struct {
	dir  string // the binary and the files of each host
	logs string
}

// enterSandbox runs the calling test again in new namespaces. In that copy it returns the sandbox; in the original it
// waits for the copy and returns nil. The binary of each release is built into a directory of that name.
func enterSandbox(t *testing.T, releases ...string) *sandbox {
	if dir := os.Getenv(dirVariable); dir != "" {
		requireOwnNamespaces(t)
		return &sandbox{dir: dir, logs: os.Getenv(logsVariable)}
	}
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin") // ip may be outside an ordinary user's PATH
	for program, pkg := range map[string]string{"unshare": "util-linux", "nsenter": "util-linux", "ip": "iproute2"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("the program %s is missing; install the package %s", program, pkg)
		}
	}
	probe := inNamespaces("sh", "-c", "ip link add br0 type bridge && ip link add v0 type veth peer name v1")
	if out, err := probe.CombinedOutput(); err != nil {
		t.Fatalf("cannot create a network namespace with a bridge and a veth pair: %v: %s"+
			"Run as root, or allow user namespaces (sysctl user.max_user_namespaces above 0; on Ubuntu also "+
			"kernel.apparmor_restrict_unprivileged_userns=0). The kernel needs the bridge and veth modules.", err, out)
	}
	dir := t.TempDir()
	_, err := process.Build(t.Context(), moduleRoot, dir)
	must(t, err)
	for _, release := range releases {
		source, err := harness.Unpack(t.Context(), moduleRoot, release)
		must(t, err)
		_, err = process.Build(t.Context(), source, filepath.Join(dir, release))
		must(t, errors.Join(err, os.RemoveAll(source)))
	}
	runCopy(t, dir, inNamespaces)
	return nil
}

// enterRootSandbox is enterSandbox for a test that runs programs as other users, and so needs root. It has a PID namespace
// in place of the user namespace, and builds no binary.
func enterRootSandbox(t *testing.T) *sandbox {
	if dir := os.Getenv(dirVariable); dir != "" {
		requireOwnNamespaces(t)
		return &sandbox{dir: dir, logs: os.Getenv(logsVariable)}
	}
	runCopy(t, t.TempDir(), func(command ...string) *exec.Cmd {
		return exec.Command("unshare", append([]string{"--net", "--mount", "--pid", "--kill-child", "--mount-proc"}, command...)...)
	})
	return nil
}

// runCopy runs the calling test through unshare, and waits for it.
func runCopy(t *testing.T, dir string, unshare func(...string) *exec.Cmd) {
	self, err := os.Executable()
	must(t, err)
	args := []string{self, "-test.v", "-test.run=^" + t.Name() + "$"}
	if deadline, ok := t.Deadline(); ok {
		args = append(args, "-test.timeout="+(time.Until(deadline)*9/10).String()) // the copy's stacks are the useful ones
	}
	cmd := unshare(args...)
	cmd.Env = append(withoutSettings(os.Environ()), dirVariable+"="+dir, logsVariable+"="+t.ArtifactDir())
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // Pdeathsig is sent when the starting thread exits
	defer runtime.UnlockOSThread()
	if err := cmd.Run(); err != nil {
		t.Fatalf("the run inside the namespaces failed: %v", err)
	}
}

func inNamespaces(command ...string) *exec.Cmd {
	return exec.Command("unshare", append([]string{"--map-root-user", "--net", "--mount"}, command...)...)
}

// requireOwnNamespaces keeps a stray variable from making the test change the machine's network or mounts.
func requireOwnNamespaces(t *testing.T) {
	uids, err := os.ReadFile("/proc/self/uid_map")
	must(t, err)
	links, err := net.Interfaces()
	must(t, err)
	// unshare maps a single user or makes this the first process, and leaves every interface down.
	fields := strings.Fields(string(uids))
	mapsOneUser := len(fields) == 3 && fields[2] == "1"
	unshared := mapsOneUser || os.Getpid() == 1
	if !unshared || slices.ContainsFunc(links, func(l net.Interface) bool { return l.Flags&net.FlagUp != 0 }) {
		t.Fatalf("%s is set outside the test's namespaces; unset it", dirVariable)
	}
}

// withoutSettings drops the variables that would override the nodes' defaults.
func withoutSettings(env []string) []string {
	var kept []string
	for _, v := range env {
		if !strings.HasPrefix(v, "HOLDFAST_") {
			kept = append(kept, v)
		}
	}
	return kept
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
