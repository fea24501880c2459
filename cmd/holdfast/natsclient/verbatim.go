package natsclient

import (
	"fmt"
	"strings"

	"github.com/alecthomas/kong"
)

// Verbatim is an argument that keeps every byte. The parser would trim the quotes and spaces of a string.
type Verbatim struct {
	Text string
	// Given distinguishes an empty argument from a missing one.
	Given bool
}

// Decode implements kong.MapperValue.
func (v *Verbatim) Decode(ctx *kong.DecodeContext) error {
	token, err := ctx.Scan.PopValue("text")
	*v = Verbatim{Text: token.String(), Given: true}
	return err
}

// ParseHeaders reads the values of the flag --header.
func ParseHeaders(flags []Verbatim) (map[string]string, error) {
	headers := make(map[string]string)
	for _, flag := range flags {
		name, value, ok := strings.Cut(flag.Text, ":")
		invalid := name == "" || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' })
		if _, repeated := headers[name]; !ok || invalid || repeated {
			return nil, fmt.Errorf("--header: %.64q is invalid or repeated; give each once, as NAME:VALUE", flag.Text)
		}
		headers[name] = strings.TrimSpace(value)
	}
	return headers, nil
}
