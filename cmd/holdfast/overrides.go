package main

import (
	"fmt"
	"os"
	"reflect"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
)

// overrideWarnings names each variable, and each key of the configuration file, whose value is not used because another
// source gives a different one. A unit or an image can hide that source from the operator. Values may be secret, and are
// left out.
func (c *serveCmd) overrideWarnings(ctx *kong.Context) (warnings []string) {
	warn := func(ignored, winner string) {
		warnings = append(warnings, fmt.Sprintf("ignoring %s, because %s overrides it; remove one of them", ignored, winner))
	}
	for _, flag := range ctx.Flags() {
		winner := ""
		if slices.ContainsFunc(ctx.Path, func(p *kong.Path) bool { return p.Flag == flag && !p.Resolved }) {
			winner = "the flag --" + flag.Name
		}
		for _, name := range flag.Tag.Envs {
			text, set := os.LookupEnv(name)
			if set && winner == "" {
				winner = name
			} else if set && !hasValue(flag, text) {
				warn(name, winner)
			}
		}
		if text, set := c.fileSettings[flag.Name]; set && winner != "" && !hasValue(flag, text) {
			warn(flag.Name+" in the configuration file", winner)
		}
	}
	if c.Node.AdminTokenFile != "" && c.givenConfig().AdminToken != "" {
		warn(operate.TokenVariable, "--admin-token-file")
	}
	return warnings
}

// hasValue reports whether text is a spelling of the normalized value of a flag.
func hasValue(flag *kong.Flag, text string) bool {
	other := *flag.Value
	other.Target = reflect.New(flag.Target.Type()).Elem()
	err := other.Parse(kong.ScanFromTokens(kong.Token{Type: kong.FlagValueToken, Value: text}), other.Target)
	if err == nil {
		_, err = normalizeValue(&other)
	}
	return err == nil && reflect.DeepEqual(other.Target.Interface(), flag.Target.Interface())
}
