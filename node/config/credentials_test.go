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
		{"two", "0123456789abcdef\r\nfedcba9876543210\n", "0123456789abcdef fedcba9876543210", ""},
		{"three", strings.Repeat("0123456789abcdef\n", 3), "", "holds 3 lines"},
		{"too long", strings.Repeat("a", MaxAdminToken+1), "", "holds 1025 characters"},
	} {
		if err := os.WriteFile(path, []byte(tt.content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadTokens(TokenFlag, path)
		if strings.Join(got, " ") != tt.want || (err == nil) != (tt.problem == "") {
			t.Errorf("%s: %q, %v", tt.name, got, err)
		}
		if err != nil {
			if r := settingError(t, err); r.Setting != "--admin-token-file" ||
				!strings.Contains(r.Problem, tt.problem) {
				t.Errorf("%s: %+v", tt.name, r)
			}
		}
	}
	_, err := ReadTokens(TokenFlag, path+"x")
	if r := settingError(t, err); r.Setting != "--admin-token-file" ||
		!strings.Contains(r.Problem, "no such file") {
		t.Errorf("missing file: %+v", r)
	}
}

func TestAVariableHoldsOneOrTwoTokens(t *testing.T) {
	t.Parallel()
	const a, b = "0123456789abcdef", "fedcba9876543210"
	for value, want := range map[string]string{a + ", " + b: a + " " + b, a + "\r\n" + b: a + " " + b, a + ",x": a + ",x"} {
		if got, err := ReadTokenVariable("V", value); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: %q, %v", value, got, err)
		}
	}
}
