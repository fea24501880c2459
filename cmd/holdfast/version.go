package main

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
)

// Run prints the version, and the build information.
func (versionCmd) Run(env *shell.Env) error {
	text := "holdfast " + node.BuildVersion() + "\n"
	if info, ok := debug.ReadBuildInfo(); ok {
		text += describeBuild(info)
	}
	_, err := fmt.Fprint(env.Stdout, text)
	return err
}

// describeBuild lists the module, the commit, the embedded server and the toolchain, as far as they are known.
func describeBuild(info *debug.BuildInfo) string {
	var b strings.Builder
	line := func(name, value string) {
		value = strings.TrimSpace(value)
		if value != "" {
			fmt.Fprintf(&b, "  %-12s %s\n", name, value)
		}
	}
	settings := make(map[string]string)
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	line("module", info.Main.Path+" "+info.Main.Version)
	commit := settings["vcs.revision"] + " " + settings["vcs.time"]
	if settings["vcs.modified"] == "true" {
		commit += " (modified)"
	}
	line("commit", commit)
	for _, dep := range info.Deps {
		if dep.Path == "github.com/nats-io/nats-server/v2" {
			line("nats-server", dep.Version)
		}
	}
	line("go", info.GoVersion+" "+runtime.GOOS+"/"+runtime.GOARCH)
	return b.String()
}
