package smallfile_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

func TestSecretFilesReadAlikeHoweverTheyWereSaved(t *testing.T) {
	t.Parallel()
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("new\r\nold\r\n")
	for _, text := range []string{
		"new\nold", "\ufeffnew\r\n\r\n  old \r\n", "new\rold\r", "\"new\"\n'old'\n", utf16,
		strings.Repeat("#", 40) + "\nnew\n  # rotated in May\nold\n",
	} {
		path := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := smallfile.ReadSecrets(path); err != nil || !slices.Equal(got, []string{"new", "old"}) {
			t.Errorf("%q has the secrets %q (%v)", text, got, err)
		}
	}
	if _, err := smallfile.ReadSecrets("hunter2"); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("a secret in place of a path got %v", err)
	}
}
