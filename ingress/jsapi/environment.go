package jsapi

import (
	"errors"
	"os"
	"strings"
)

// CheckEnvironment fails if the process is asked for the behavior of an earlier release. Ignoring that would change its
// results silently.
func CheckEnvironment() error {
	if strings.TrimSpace(os.Getenv("HOLDFAST_COMPAT")) == "" {
		return nil
	}
	return errors.New("HOLDFAST_COMPAT is no longer supported; follow the upgrade steps of 0.9.0 in the changelog, " +
		"and then unset the variable")
}
