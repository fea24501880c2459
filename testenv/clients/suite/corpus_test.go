package suite

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// A userProgram is a file of the corpus. ../corpus/README.md describes its header.
type userProgram struct {
	path, name string
	source     []byte
	slow       bool
	server     string
	output     string
}

var (
	headerComment = regexp.MustCompile(`^(?:#|//) ?(.*)`)
	headerField   = regexp.MustCompile(`^(Slow|Needs|Server|Output):\s*(.*)`)
)

func readUserProgram(t *testing.T, path string) userProgram {
	t.Helper()
	source, err := os.ReadFile(path)
	check(t, err)
	p := userProgram{path: path, source: source, name: strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))}
	if filepath.Ext(path) == ".go" {
		p.name = filepath.Base(filepath.Dir(path))
	}
	inOutput := false
	for line := range strings.Lines(string(source)) {
		comment := headerComment.FindStringSubmatch(line)
		if comment == nil {
			break
		}
		if inOutput {
			p.output += comment[1] + "\n"
		} else if field := headerField.FindStringSubmatch(comment[1]); field != nil {
			inOutput = field[1] == "Output"
			p.set(field[1], field[2])
		}
	}
	p.output = strings.TrimSpace(p.output)
	if p.output == "" {
		t.Fatalf("%s must start with comments that have lines after Output", path)
	}
	return p
}

func (p *userProgram) set(field, value string) {
	switch field {
	case "Slow":
		p.slow = true
	case "Server":
		p.server += value + "\n"
	}
}

var (
	wholeCorpus  = soak || os.Getenv("CORPUS_SLOW") == "1"
	corpusPython = cmp.Or(os.Getenv("PYTHON"), "python3")
)

// A corpusKind is a language of the corpus. install puts its library into a directory, or builds its programs there.
type corpusKind struct {
	name, files string
	interpreter []string
	install     func(dir string, programs []userProgram) error
}

var corpusKinds = []corpusKind{
	{"go", "*/main.go", nil, buildGoPrograms},
	{"js", "*.mjs", []string{"node"}, linkNodeModules},
	{"python", "*.py", []string{corpusPython}, installWheel},
	{"shell", "*.sh", []string{"bash", "-eu", "-o", "pipefail"}, func(string, []userProgram) error { return nil }},
}

func TestCorpus(t *testing.T) {
	t.Parallel()
	for _, kind := range corpusKinds {
		if selected := os.Getenv("LANGUAGES"); selected != "" && !slices.Contains(strings.Split(selected, ","), kind.name) {
			continue
		}
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			kind.runAll(t)
		})
	}
}

func (k corpusKind) runAll(t *testing.T) {
	paths, err := filepath.Glob(filepath.Join("..", "corpus", k.name, k.files))
	check(t, err)
	var programs []userProgram
	for _, path := range paths {
		p := readUserProgram(t, path)
		if wholeCorpus || !p.slow {
			programs = append(programs, p)
		}
	}
	dir := t.TempDir()
	install := sync.OnceValue(func() error { return k.install(dir, programs) })
	for _, p := range programs {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			check(t, install())
			k.run(t, dir, &p)
		})
	}
}

// run runs a copy of the program below the directory of its library, and compares its output.
func (k corpusKind) run(t *testing.T, installed string, p *userProgram) {
	t.Helper()
	dir, err := os.MkdirTemp(installed, "run") //nolint:usetesting // Node finds the library in a parent directory
	check(t, err)
	file := filepath.Join(dir, filepath.Base(p.path))
	check(t, os.WriteFile(file, p.source, 0o600))
	command := slices.Concat(k.interpreter, []string{file})
	if k.interpreter == nil {
		command = []string{filepath.Join(installed, "bin", p.name)}
	}
	node := shared
	if p.server != "" {
		config := filepath.Join(dir, "nats.conf")
		check(t, os.WriteFile(config, []byte(p.server), 0o600))
		node = startCluster(t, 1, "--nats-config", config)
	}
	path := []string{installed + "/bin", filepath.Dir(absolute(binary)), filepath.Dir(absolute(corpusPython)), os.Getenv("PATH")}
	cmd := exec.CommandContext(bounded(t), "nice", slices.Concat([]string{"-n", "4"}, command)...)
	cmd.Env = []string{
		"PATH=" + strings.Join(path, ":"), "HOME=" + dir, "PYTHONPATH=" + dir + ":" + installed,
		"NATS_URL=" + node.URLs(), fmt.Sprintf("QUEUE=Q%dX", queues.Add(1)),
	}
	// Files, unlike pipes, do not make Wait depend on the processes that a failed program leaves.
	stdout, stderr := createFile(t), createFile(t)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, stdout, stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	check(t, cmd.Start())
	failure := cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the group is usually empty

	output, err := os.ReadFile(stdout.Name())
	check(t, err)
	if failure == nil && string(bytes.TrimSpace(output)) == p.output {
		return
	}
	logged, err := os.ReadFile(stderr.Name())
	check(t, err)
	t.Fatalf("%s: %v\n-- output:\n%s-- want:\n%s\n-- end of its log:\n%s",
		p.path, cmd.ProcessState, output, p.output, logged[max(len(logged)-3000, 0):])
}

func buildGoPrograms(dir string, programs []userProgram) error {
	command := []string{"go", "build", "-C", root + "/testenv/clients", "-ldflags=-s", "-o", dir + "/bin/"}
	for _, p := range programs {
		command = append(command, "./corpus/go/"+p.name)
	}
	return runTool(command...)
}

// linkNodeModules makes the built library and the packages of its tests importable.
func linkNodeModules(dir string, _ []userProgram) error {
	packages, err := filepath.Glob(absolute(root) + "/clients/js/node_modules/[^.]*")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir+"/node_modules/@holdfast-mq", 0o700); err != nil {
		return err
	}
	for _, path := range packages {
		if err := os.Symlink(path, dir+"/node_modules/"+filepath.Base(path)); err != nil {
			return err
		}
	}
	return os.Symlink(absolute(root)+"/clients/js", dir+"/node_modules/@holdfast-mq/client")
}

// installWheel builds and installs the package, with its command and entry points.
func installWheel(dir string, _ []userProgram) error {
	return runTool(corpusPython, "-m", "pip", "install", "--quiet", "--no-deps", "--no-index", "--no-build-isolation",
		"--target", dir, absolute(root)+"/clients/python")
}

func runTool(command ...string) error {
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", command, err, out)
	}
	return nil
}

func absolute(path string) string {
	if found, err := exec.LookPath(path); err == nil {
		path = found
	}
	path, _ = filepath.Abs(path) // it fails only without a working directory
	return path
}

func createFile(t *testing.T) *os.File {
	t.Helper()
	file, err := os.CreateTemp(t.TempDir(), "")
	check(t, err)
	t.Cleanup(func() { _ = file.Close() })
	return file
}
