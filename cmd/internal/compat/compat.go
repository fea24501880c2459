package compat

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// Variable is 0.4 for all names, or a list of names that is separated by commas.
const Variable = "HOLDFAST_COMPAT"

// The names that have an effect on commands.
const (
	// NATSVariables makes commands ignore NATS_JS_DOMAIN, NATS_INBOX_PREFIX and NATS_TLS_FIRST.
	NATSVariables = "nats-variables"
	// Outages makes commands exit when their credentials are rejected, and ends a wait after two minutes without a server.
	Outages = "outages"
)

// allNames includes those of the libraries, because one variable serves a whole deployment.
func allNames() []string {
	return []string{
		"abandon", "celery-dead-letters", "celery-keys", "context", "event-loop", "handles",
		"large-integers", NATSVariables, Outages, "span-names", "supervisor", "values",
	}
}

// Restores reports whether the variable selects a name.
func Restores(name string) bool { return slices.Contains(selected(), name) }

// Check returns an error if the variable has an unknown name.
func Check() error {
	for _, name := range selected() {
		if !slices.Contains(allNames(), name) {
			return fmt.Errorf("%s has the unknown name %.100q; use 0.4, or any of these, separated by commas: %s",
				Variable, name, strings.Join(allNames(), ", "))
		}
	}
	return nil
}

func selected() (names []string) {
	for word := range strings.SplitSeq(os.Getenv(Variable), ",") {
		switch word = strings.ToLower(strings.TrimSpace(word)); word {
		case "":
		case "0.4", "0.4.0":
			names = append(names, allNames()...)
		default:
			names = append(names, word)
		}
	}
	return names
}
