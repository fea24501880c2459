package hosts

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const deployDir = moduleRoot + "/docs/deploy"

// An image is the result of the Dockerfile: its files and its configuration.
type image struct {
	root                 string
	User                 string
	Env, Entrypoint, Cmd []string
	Healthcheck          struct{ Test []string }
}

// stdout runs a program that must succeed.
func stdout(t *testing.T, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v: %s%s", program, strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// buildImage pulls nothing. Its Go image is busybox, with this machine's toolchain and caches mounted.
func buildImage(t *testing.T, dir string) *image {
	buildah := func(args ...string) string {
		t.Helper()
		store := []string{"--root", dir + "/images", "--runroot", dir + "/run", "--storage-driver", "vfs"}
		return stdout(t, "buildah", append(store, args...)...)
	}
	source, err := filepath.Abs(moduleRoot)
	must(t, err)
	dockerfile := source + "/docs/deploy/Dockerfile"
	text, err := os.ReadFile(dockerfile)
	must(t, err)
	busybox, err := exec.LookPath("busybox")
	must(t, err)

	base := buildah("from", "scratch")
	stdout(t, "sh", "-ec", `cd "$1"; mkdir -p bin tmp etc/ssl/certs; cp "$2" bin/sh; cp "$2" bin/mkdir
		cp /etc/ssl/certs/ca-certificates.crt etc/ssl/certs`, "-", buildah("mount", base), busybox)
	config := []string{"config", "--env", "GOPROXY=off", "--env", "PATH=/bin:" + stdout(t, "go", "env", "GOROOT") + "/bin"}
	build := []string{
		"build", "--pull-never", "--isolation", "chroot", "--format", "docker", "--tag", "holdfast", "--file", dockerfile,
		"--ignorefile", dockerfile + ".dockerignore", "--build-arg", "SOURCE_DIR=" + source, "--build-arg", "BUILD_FLAGS=",
	}
	for _, name := range []string{"GOFLAGS", "GOROOT", "GOMODCACHE", "GOCACHE"} {
		value := stdout(t, "go", "env", name)
		config = append(config, "--env", name+"="+value)
		if filepath.IsAbs(value) {
			build = append(build, "--volume", value+":"+value)
		}
	}
	buildah(append(config, base)...)
	buildah("commit", base, "docker.io/library/"+string(regexp.MustCompile(`golang:\S+`).Find(text)))
	buildah(append(build, source)...)

	var inspected struct{ Docker struct{ Config image } }
	must(t, json.Unmarshal([]byte(buildah("inspect", "--type", "image", "holdfast")), &inspected))
	built := &inspected.Docker.Config
	built.root = buildah("mount", buildah("from", "--pull-never", "holdfast"))
	return built
}

// A container runs commands as the image's user, in a copy of its files and on a host of its own.
type container struct {
	*host
	*process.Child

	t          *testing.T
	root, user string
	env        []string
}

func (i *image) newContainer(n *network) *container {
	h := n.addHost()
	c := &container{host: h, t: n.t, root: filepath.Join(h.dir, "root"), user: i.User, env: slices.Clone(i.Env)}
	n.run("cp", "--archive", "--link", i.root, c.root)
	must(c.t, os.Chmod(c.root, 0o755))
	must(c.t, os.WriteFile(c.root+"/etc/hosts", nil, 0o600))
	must(c.t, unix.Mount("/etc/hosts", c.root+"/etc/hosts", "", unix.MS_BIND, ""))
	c.mount("/proc", "/proc")
	c.mount("/dev", "/dev")
	return c
}

func (c *container) mount(dir, at string) {
	must(c.t, os.MkdirAll(c.root+at, 0o755))
	must(c.t, unix.Mount(dir, c.root+at, "", unix.MS_BIND, ""))
}

// inside returns the arguments with which nsenter runs a command in the container.
func (c *container) inside(command []string) []string {
	chroot, err := exec.LookPath("chroot")
	must(c.t, err)
	return c.enter(slices.Concat([]string{"env", "-i"}, c.env, []string{chroot, "--userspec", c.user, c.root}, command)...)
}

func (c *container) start(log string, command []string) {
	c.Child = startChild(c.t, log, "nsenter", c.inside(command)...)
}

func (c *container) succeeds(command ...string) bool {
	return exec.Command("nsenter", c.inside(command)...).Run() == nil
}

// holdfast runs a command that must succeed.
func (c *container) holdfast(args ...string) string {
	c.t.Helper()
	return stdout(c.t, "nsenter", c.inside(append([]string{"holdfast"}, args...))...)
}

func startChild(t *testing.T, log, program string, args ...string) *process.Child {
	child, err := process.StartChild(log, nil, program, args...)
	must(t, err)
	t.Cleanup(func() { _ = child.Kill() })
	return child
}
