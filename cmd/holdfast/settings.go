package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node"
)

// AfterApply completes the settings once flags, variables and the file have been read.
func (c *serveCmd) AfterApply(ctx *kong.Context) error {
	for _, flag := range []string{"raft-listen", "serf-listen", "route-listen"} {
		if c.Node.Bind != "" && given(ctx, flag) {
			c.Node.ExplicitListeners = append(c.Node.ExplicitListeners, flag)
		}
	}
	for _, setting := range []struct {
		flag string
		path *string
	}{
		{"--data-dir", &c.Node.DataDir},
		{"--nats-config", &c.Node.NATSConfig},
		{"--cluster-secret-file", &c.Node.ClusterSecretFile},
		{"--admin-token-file", &c.Node.AdminTokenFile},
	} {
		path, err := expandPath(*setting.path)
		if err != nil {
			return fmt.Errorf("%s: %w", setting.flag, err)
		}
		*setting.path = path
	}
	c.LogFormat = strings.ToLower(c.LogFormat)
	c.nodeIDGiven, c.variables = given(ctx, "node-id"), knownVariables(ctx.Model.Node)
	return nil
}

// given reports whether the command line, the environment or the configuration file sets a flag.
func given(ctx *kong.Context, name string) bool {
	return slices.ContainsFunc(ctx.Path, func(p *kong.Path) bool { return p.Flag != nil && p.Flag.Name == name }) ||
		slices.ContainsFunc(ctx.Flags(), func(f *kong.Flag) bool { return f.Name == name && setByVariable(f) })
}

// nodeConfig returns the configuration that the node starts with.
func (c *serveCmd) nodeConfig(log *zap.Logger) node.Config {
	warnOfUnknownVariables(log, os.Environ(), c.variables)
	cfg := c.config()
	cfg.Logger = log
	if !c.nodeIDGiven {
		cfg.NodeID = cfg.DefaultNodeID()
	}
	if dir, err := filepath.Abs(cfg.DataDir); err == nil && cfg.DataDir != "" {
		cfg.DataDir = dir
	}
	return cfg
}
