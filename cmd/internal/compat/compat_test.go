package compat

import (
	"encoding/json"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestSpellings(t *testing.T) {
	var file struct {
		Names []string `json:"names"`
		Cases []struct {
			Value   string `json:"value"`
			Unknown string `json:"unknown"`
			Context bool   `json:"context"`
			Values  bool   `json:"values"`
			Bad     bool   `json:"bad"`
		} `json:"cases"`
	}
	data, err := os.ReadFile("../../../testenv/cases/compat.json")
	if err == nil {
		err = json.Unmarshal(data, &file)
	}
	if err != nil || !slices.Equal(file.Names, allNames()) {
		t.Fatalf("the shared names are %q (%v), and ours %q", file.Names, err, allNames())
	}
	for _, c := range file.Cases {
		t.Setenv(Variable, c.Value)
		switch err := Check(); {
		case c.Unknown != "":
			if err == nil || !strings.Contains(err.Error(), strconv.Quote(c.Unknown)) {
				t.Errorf("%q: got %v, want an error that names %s", c.Value, err, c.Unknown)
			}
		case err != nil, Restores("context") != c.Context, Restores("values") != c.Values, Restores("bad-data") != c.Bad:
			t.Errorf("%q selects %q, with the error %v", c.Value, selected(), err)
		}
	}
}
