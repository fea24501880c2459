package config

import (
	"os"
	"reflect"
	"strconv"
	"strings"
)

// Limits of Config.
const (
	// MaxNodeID is the longest node id, in bytes: an incarnation must fit behind it in a replica's id.
	MaxNodeID = 127
	// MaxMaxVoters is the largest MaxVoters: every entry waits for a majority of them.
	MaxMaxVoters = 9
	// MaxPeers is the largest number of Peers, and of nodes to expect.
	MaxPeers = 64
)

// Hostname is the word in the default of NodeID that Default and the command line replace.
const Hostname = "hostname"

const (
	// DefaultMetricsLimit is what a Config.MetricsLimit of 0 means.
	DefaultMetricsLimit = 200_000

	monitoringAuthToken = "token"
	// MonitoringAuthNone opens the monitoring routes to requests without the admin token.
	MonitoringAuthNone = "none"
)

// An Error is one setting that cannot be used as it is.
type Error struct {
	// Setting is its flag, with the dashes.
	Setting string
	// Problem says what is wrong with it, Cure what to give instead.
	Problem, Cure string
}

// Error implements error.
func (e *Error) Error() string { return e.Setting + ": " + e.Problem + "; " + e.Cure }

// NewError returns the error for a setting, named by its flag.
func NewError(setting, problem, remedy string) *Error { return &Error{setting, problem, remedy} }

// Default returns the defaults; the node id is the host name.
func Default() Config {
	var c Config
	host, _ := os.Hostname() // empty is refused by Validate
	v := reflect.ValueOf(&c).Elem()
	for i := range v.NumField() {
		text := v.Type().Field(i).Tag.Get("default")
		switch f := v.Field(i); f.Kind() {
		case reflect.String:
			f.SetString(strings.ReplaceAll(text, "${"+Hostname+"}", host))
		case reflect.Int:
			n, _ := strconv.Atoi(text) // a test checks every default
			f.SetInt(int64(n))
		default:
		}
	}
	return c
}
