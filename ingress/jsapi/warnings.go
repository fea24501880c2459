package jsapi

import (
	"encoding/json"
	"strings"
)

// Warnings holds one warning per line, and is an array of strings in JSON. It is not a slice, so that the structs that
// contain it stay comparable.
type Warnings string

// List returns the warnings, or nil if there are none.
func (w Warnings) List() []string {
	if w == "" {
		return nil
	}
	return strings.Split(string(w), "\n")
}

// MarshalJSON implements json.Marshaler.
func (w Warnings) MarshalJSON() ([]byte, error) { return json.Marshal(w.List()) }

// UnmarshalJSON implements json.Unmarshaler.
func (w *Warnings) UnmarshalJSON(data []byte) error {
	var list []string
	if err := json.Unmarshal(data, &list); err != nil {
		return err
	}
	*w = Warnings(strings.Join(list, "\n"))
	return nil
}
