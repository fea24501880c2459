package main

import (
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
)

// checkConfig validates the settings, and prints the effective ones in the form of a configuration file.
func (c *serveCmd) checkConfig(env *shell.Env, cfg node.Config) error {
	cfg, err := node.Check(env.Context, cfg)
	if err != nil {
		return shell.Usage(err)
	}
	for _, path := range []*string{
		&cfg.NATSConfig, &cfg.NATSCreds, &cfg.ClusterSecretFile, &cfg.AdminTokenFile, &cfg.AdminTLSCert, &cfg.AdminTLSKey,
		&cfg.AdminReadOnlyTokenFile, &cfg.ClientTokenFile,
	} {
		*path = shell.Absolute(*path)
	}
	cfg.NATSLeafURL = redactURLs(cfg.NATSLeafURL)
	var out strings.Builder
	out.WriteString("# The configuration is valid. Effective settings:\n")
	// Only flags are printed, and no other secret is a flag.
	for _, settings := range []any{cfg, serveCmd{LogLevel: c.LogLevel, LogFormat: c.LogFormat}} {
		for field, value := range reflect.ValueOf(settings).Fields() {
			name := field.Tag.Get("name")
			emptyList := value.Kind() == reflect.Slice && value.Len() == 0
			empty := value.IsZero() || emptyList
			unset := empty && field.Tag.Get("default") == ""
			if name == "" || unset {
				continue
			}
			line, err := yaml.Marshal(map[string]any{name: value.Interface()})
			if err != nil {
				return err
			}
			out.Write(line)
		}
	}
	if cfg.ClusterSecret != "" {
		out.WriteString("# The cluster secret comes from " + secretVariable + ".\n")
	}
	if cfg.ClientToken != "" {
		out.WriteString("# The client token comes from " + config.ClientTokenVariable + ".\n")
	}
	_, err = fmt.Fprint(env.Stdout, out.String())
	return err
}
