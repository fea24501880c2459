package testenv

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestArchModuleVersions checks that the test modules build the server with the dependencies of a release. A single
// difference also makes CI compile, vet and lint most of the server again.
func TestArchModuleVersions(t *testing.T) {
	t.Parallel()
	root := moduleRoot(t)
	server := requiredVersions(t, root)
	for _, module := range []string{"testenv/clients", "testenv/conformance"} {
		for path, version := range requiredVersions(t, filepath.Join(root, module)) {
			if want, shared := server[path]; shared && version != want && !strings.HasPrefix(path, modulePath) {
				t.Errorf("%s uses %s %s, and the server uses %s; require the same version in both go.mod files",
					module, path, version, want)
			}
		}
	}
}

// TestArchClientTestsUseTheBinary keeps make check from compiling, vetting and linting the server a second time.
func TestArchClientTestsUseTheBinary(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(moduleRoot(t), "testenv", "clients")
	imported, err := exec.CommandContext(t.Context(), "go", "list", "-C", dir, "-test", "-deps", "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(imported), "/holdfast/ingress/plan\n") {
		t.Error("testenv/clients imports the server; start the built binary, and take ports from testenv/internal/freeport")
	}
}

// requiredVersions returns the version of each dependency in a module's go.mod, after replacements.
func requiredVersions(t *testing.T, dir string) map[string]string {
	t.Helper()
	text, err := exec.CommandContext(t.Context(), "go", "mod", "edit", "-json", filepath.Join(dir, "go.mod")).Output()
	if err != nil {
		t.Fatal(err)
	}
	type module struct{ Path, Version string }
	var file struct {
		Require []module
		Replace []struct{ Old, New module }
	}
	if err := json.Unmarshal(text, &file); err != nil || len(file.Require) == 0 {
		t.Fatalf("%s: found no requirements: %v", dir, err)
	}
	versions := map[string]string{}
	for _, m := range file.Require {
		versions[m.Path] = m.Version
	}
	for _, r := range file.Replace {
		versions[r.Old.Path] = r.New.Version
	}
	return versions
}
