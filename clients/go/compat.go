package holdfast

import (
	"os"
	"slices"
	"strings"
)

// The names in HOLDFAST_COMPAT that restore a behaviour which this library had in release 0.4.0.
const (
	compatAbandon       = "abandon"
	compatLargeIntegers = "large-integers"
	compatValues        = "values"
)

// compatNames includes those of the other libraries, because one variable serves a whole deployment.
var compatNames = []string{ //nolint:gochecknoglobals // a constant list
	compatAbandon, "celery-dead-letters", "celery-keys", "context", "event-loop", "handles",
	compatLargeIntegers, "nats-variables", "outages", "span-names", "supervisor", compatValues,
}

// compatEnabled reports whether HOLDFAST_COMPAT selects the old behaviour with this name.
func compatEnabled(name string) bool { return slices.Contains(selectedCompatNames(), name) }

// checkCompat returns an error if HOLDFAST_COMPAT has an unknown name.
func checkCompat() error {
	for _, name := range selectedCompatNames() {
		if !slices.Contains(compatNames, name) {
			return invalidf("HOLDFAST_COMPAT has the unknown name %.100q; use 0.4, or any of these, separated by commas: %s",
				name, strings.Join(compatNames, ", "))
		}
	}
	return nil
}

func selectedCompatNames() (names []string) {
	for word := range strings.SplitSeq(os.Getenv("HOLDFAST_COMPAT"), ",") {
		word = strings.ToLower(strings.TrimSpace(word))
		switch word {
		case "":
		case "0.4", "0.4.0":
			names = append(names, compatNames...)
		default:
			names = append(names, word)
		}
	}
	return names
}
