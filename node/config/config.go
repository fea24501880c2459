package config

import (
	"os"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// Limits of Config.
const (
	// MaxNodeID is the longest node ID, in bytes. It leaves space for the incarnation in a replica's server ID.
	MaxNodeID = 127
	// MaxMaxVoters is the upper limit of MaxVoters. Every entry waits for a majority of the voters.
	MaxMaxVoters = 9
	// MaxPeers is the upper limit of the number of Peers, and of BootstrapExpect.
	MaxPeers = 64
)

// Hostname is the variable in the default of NodeID. Default and the command line replace it with the host name.
const Hostname = "hostname"

const (
	// DefaultMetricsLimit applies if Config.MetricsLimit is 0.
	DefaultMetricsLimit = 200_000

	monitoringAuthToken = "token"
	// MonitoringAuthNone opens the monitoring routes to requests without the admin token.
	MonitoringAuthNone = "none"
)

// The values of Config.CutOffAction.
const (
	CutOffNotify     = "notify"
	CutOffDisconnect = "disconnect"
	CutOffNone       = "none"
)

// An Error describes an invalid setting.
type Error struct {
	// Setting is its flag, with the dashes.
	Setting string
	// Problem describes the mistake, and Cure is the remedy.
	Problem, Cure string
}

// Error implements error.
func (e *Error) Error() string { return e.Setting + ": " + e.Problem + "; " + e.Cure }

// NewError returns the error for a setting, named by its flag.
func NewError(setting, problem, remedy string) *Error { return &Error{setting, problem, remedy} }

// Default returns the defaults; the node id is the host name.
func Default() Config {
	var c Config
	host, _ := os.Hostname() // Validate rejects an empty one
	v := reflect.ValueOf(&c).Elem()
	for i := range v.NumField() {
		text := v.Type().Field(i).Tag.Get("default")
		switch f := v.Field(i); f.Kind() {
		case reflect.String:
			f.SetString(strings.ReplaceAll(text, "${"+Hostname+"}", host))
		case reflect.Bool:
			f.SetBool(text == "true")
		case reflect.Int:
			n, _ := strconv.Atoi(text) // a test checks every default
			f.SetInt(int64(n))
		case reflect.Int64:
			d, _ := time.ParseDuration(text) // likewise
			f.SetInt(int64(d))
		default:
		}
	}
	return c
}
