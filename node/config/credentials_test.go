package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestToken(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "token")
	for _, tt := range []struct {
		name, content, want, problem string
	}{
		{"shortest", strings.Repeat("a", MinAdminToken), strings.Repeat("a", MinAdminToken), ""},
		{"too short", strings.Repeat("a", MinAdminToken-1) + "\n", "", "holds 15 characters"},
		{"longest", strings.Repeat("a", MaxAdminToken) + "\r\n", strings.Repeat("a", MaxAdminToken), ""},
		{"too long", strings.Repeat("a", MaxAdminToken+1), "", "holds 1025 characters"},
	} {
		if err := os.WriteFile(path, []byte(tt.content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadAdminToken(path)
		if got != tt.want || (err == nil) != (tt.problem == "") {
			t.Errorf("%s: %q, %v", tt.name, got, err)
		}
		if err != nil {
			if r := settingError(t, err); r.Setting != "--admin-token-file" ||
				!strings.Contains(r.Problem, tt.problem) {
				t.Errorf("%s: %+v", tt.name, r)
			}
		}
	}
	_, err := ReadAdminToken(path + "x")
	if r := settingError(t, err); r.Setting != "--admin-token-file" ||
		!strings.Contains(r.Problem, "no such file") {
		t.Errorf("missing file: %+v", r)
	}
}
