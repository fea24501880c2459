package natsclient

import (
	"fmt"
	"strconv"
)

// The words that a setting of a tenant or a limit can have in place of a value.
const (
	Unlimited = "unlimited"
	Inherited = "default"
)

// A Number is a flag's value as JOB.CONFIGURE takes it: 0 inherits, and -1 is no limit.
type Number struct {
	Value int
	Given bool
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *Number) UnmarshalText(text []byte) error {
	value, err := strconv.Atoi(string(text))
	switch {
	case string(text) == Inherited:
		value = 0
	case string(text) == Unlimited:
		value = -1
	case err != nil || value < 1:
		return fmt.Errorf("%.64q is not a number above 0, %s or %s", text, Unlimited, Inherited)
	}
	*n = Number{value, true}
	return nil
}

// LimitText formats a number that is no limit if it is below 1.
func LimitText(n int) string {
	if n < 1 {
		return Unlimited
	}
	return strconv.Itoa(n)
}
