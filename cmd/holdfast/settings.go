package main

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
)

// AfterApply normalizes the values of the chosen command once flags, variables and the file have been read.
func (c *cli) AfterApply(ctx *kong.Context) error {
	command := ctx.Selected()
	if command == nil {
		return nil
	}
	values, readsVariables := slices.Clone(command.Positional), false
	for _, flag := range command.Flags {
		values = append(values, flag.Value)
		readsVariables = readsVariables || len(flag.Envs) > 0
	}
	warnings, err := checkRepeats(ctx)
	if err != nil {
		return err
	}
	for _, v := range values {
		warning, err := normalizeValue(v)
		if err != nil {
			return fmt.Errorf("%s: %w", v.ShortSummary(), err)
		}
		if warning != "" {
			warnings = append(warnings, v.ShortSummary()+": "+warning)
		}
	}
	known := knownVariables(ctx.Model.Node)
	if command.Name == "serve" { // it logs the warnings once it has a logger
		c.Serve.warnings = slices.Concat(c.Serve.warnings, warnings, c.Serve.overrideWarnings(ctx))
		c.Serve.variables = known
		return nil
	}
	if err := checkSelections(ctx); err != nil {
		return err
	}
	for _, name := range unknownVariables(os.Environ(), known) {
		if readsVariables {
			warnings = append(warnings, fmt.Sprintf("ignoring the unknown variable %s; did you mean %s?",
				name, nearestName(name, known)))
		}
	}
	for _, warning := range warnings {
		_, _ = fmt.Fprintln(ctx.Stderr, "holdfast: warning:", warning)
	}
	return nil
}

// checkRepeats warns of each flag that takes one value and was given several. The last one counts, so that a wrapper
// script can override a setting. A flag with the tag "once" selects what to act on, and its repeat is an error.
func checkRepeats(ctx *kong.Context) (warnings []string, err error) {
	seen := make(map[*kong.Flag]int)
	for _, p := range ctx.Path {
		if p.Flag == nil || p.Resolved || p.Flag.IsCumulative() || p.Flag.Target.Kind() == reflect.Slice || p.Flag.IsBool() {
			continue
		}
		seen[p.Flag]++
		if seen[p.Flag] != 2 {
			continue
		}
		if p.Flag.Tag.Has("once") {
			return nil, fmt.Errorf("--%s takes one value, but is repeated; run the command once for each", p.Flag.Name)
		}
		warnings = append(warnings, "--"+p.Flag.Name+" is repeated; only its last value is used")
	}
	return warnings, nil
}

// checkSelections rejects a list, or a flag with the tag "once", that is given but empty. An unset shell variable must not
// widen what a command acts on.
func checkSelections(ctx *kong.Context) error {
	for _, p := range ctx.Path {
		v := p.Positional
		if p.Flag != nil {
			v = p.Flag.Value
		}
		if v == nil || p.Resolved || !v.Target.IsZero() {
			continue
		}
		selector := v.Target.Kind() == reflect.String && v.Tag.Has("once")
		if v.Target.Type() == reflect.TypeFor[[]string]() || selector {
			return fmt.Errorf("%s is empty; give a value, or leave it out", v.ShortSummary())
		}
	}
	return nil
}

// normalizeValue rewrites a parsed value into the form that the commands expect.
func normalizeValue(v *kong.Value) (warning string, err error) {
	switch {
	case isPath(v):
		path, literal, err := resolvePath(v.Target.String())
		v.Target.SetString(path)
		if literal {
			warning = fmt.Sprintf("%q exists as written, so it is not expanded; using %s", path, shell.Absolute(path))
		}
		return warning, err
	case slices.Contains([]string{"min-ack", "profile", "cut-off-action", "log-level", "log-format"}, v.Name):
		v.Target.SetString(strings.ToLower(trimValue(v.Target.String())))
	case v.Name == "token":
		v.Target.SetString(config.FirstToken(trimValue(v.Target.String())))
	case v.Target.Kind() == reflect.String:
		v.Target.SetString(trimValue(v.Target.String()))
	case v.Target.Type() == reflect.TypeFor[[]string]():
		list, _ := reflect.TypeAssert[[]string](v.Target)
		v.Target.Set(reflect.ValueOf(splitList(strings.Join(list, ","))))
	}
	return "", checkValue(v)
}

// AfterApply records which settings were given.
func (c *serveCmd) AfterApply(ctx *kong.Context) error { //nolint:unparam // the parser requires it
	for _, flag := range []string{"raft-listen", "serf-listen", "route-listen"} {
		if (c.Node.Bind != "" || c.Node.NATSConfig != "") && isFlagGiven(ctx, flag) {
			c.Node.ExplicitListeners = append(c.Node.ExplicitListeners, flag)
		}
	}
	if c.Node.Container && isFlagGiven(ctx, "admin-listen") {
		c.Node.ExplicitListeners = append(c.Node.ExplicitListeners, "admin-listen")
	}
	c.nodeIDGiven = isFlagGiven(ctx, "node-id")
	c.disableListeners(ctx)
	return nil
}

// disableListeners keeps the released meaning of an empty listener variable: it turns the listener off, unless another
// setting gives an address or needs the listener.
func (c *serveCmd) disableListeners(ctx *kong.Context) {
	clustered := len(c.Node.Join)+len(c.Node.Peers) > 0 || c.Node.BootstrapExpect > 1
	for _, l := range []struct {
		flag, variable string
		address        *string
		needed         bool
	}{
		{"admin-listen", "HOLDFAST_ADMIN_LISTEN", &c.Node.AdminListen, false},
		{"serf-listen", "HOLDFAST_SERF_LISTEN", &c.Node.SerfListen, clustered},
		{"route-listen", "HOLDFAST_ROUTE_LISTEN", &c.Node.RouteListen, clustered},
	} {
		if value, set := os.LookupEnv(l.variable); set && value == "" && !l.needed && !isFlagGiven(ctx, l.flag) {
			*l.address = ""
			c.warnings = append(c.warnings, l.variable+" is empty, which turns the listener off; unset it for the default")
		}
	}
}

// isFlagGiven reports whether the command line, the environment or the configuration file sets a flag.
func isFlagGiven(ctx *kong.Context, name string) bool {
	return slices.ContainsFunc(ctx.Path, func(p *kong.Path) bool { return p.Flag != nil && p.Flag.Name == name }) ||
		slices.ContainsFunc(ctx.Flags(), func(f *kong.Flag) bool { return f.Name == name && setByVariable(f) })
}

// nodeConfig returns the configuration that the node starts with, and logs the warnings about the settings.
func (c *serveCmd) nodeConfig(log *zap.Logger) node.Config {
	warnOfUnknownVariables(log, os.Environ(), c.variables)
	for _, warning := range c.warnings {
		log.Warn(warning)
	}
	cfg := c.givenConfig()
	cfg.Logger, cfg.DataDir = log, shell.Absolute(cfg.DataDir)
	if !c.nodeIDGiven {
		cfg.NodeID = cfg.DefaultNodeID()
		if strings.EqualFold(cfg.NodeID, "null") { // earlier versions took YAML's null for a name
			log.Warn("keeping the node id that the data directory holds", zap.String("node", cfg.NodeID))
		}
	}
	return cfg
}
