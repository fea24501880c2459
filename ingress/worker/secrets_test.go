package worker

import (
	"encoding/json"
	"errors"
	"os"
	"testing"
)

func TestSecretsAreMaskedAsInTheLibraries(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"secrets.json", "secrets_in_text.json"} {
		var cases []struct{ Text, Masked string }
		data, err := os.ReadFile("../../testenv/cases/" + table)
		if err := errors.Join(err, json.Unmarshal(data, &cases)); err != nil {
			t.Fatal(err)
		}
		for _, c := range cases {
			if got := MaskSecrets(c.Text); got != c.Masked {
				t.Errorf("got %q, want %q", got, c.Masked)
			}
		}
	}
}

func TestTheValuesOfCredentialVariablesAreMasked(t *testing.T) {
	t.Setenv("BOT_TOKEN", "123:ab")
	if got := MaskSecrets("/bot123:ab/send"); got != "/bot***/send" {
		t.Errorf("got %q", got)
	}
}
