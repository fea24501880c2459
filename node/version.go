package node

import (
	"regexp"
	"runtime/debug"
	"strings"
)

// Version is the release that this source belongs to. Between releases it is the next one, followed by "-dev".
// BuildVersion identifies the build.
const Version = "0.10.0-dev"

// pseudoVersion matches the module version of an untagged commit, and captures the commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+dirty)?$`)

// BuildVersion returns the version of this build: the release tag if it was built from one, else Version followed
// by "+" and the commit, or just Version if the build recorded neither.
func BuildVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return Version
	}
	return versionOf(info)
}

func versionOf(info *debug.BuildInfo) string {
	const modulePath = "github.com/holdfast-mq/holdfast"
	version := ""
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) { // a dependency in programs that embed a node
		if m.Path == modulePath {
			version = m.Version
		}
	}
	if match := pseudoVersion.FindStringSubmatch(version); match != nil {
		return Version + "+" + match[1] + strings.Replace(match[2], "+", ".", 1)
	}
	if tag, ok := strings.CutPrefix(version, "v"); ok && !strings.HasPrefix(tag, "0.0.0") {
		return tag
	}
	return Version
}
