package jsapi

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// errSampleNegative rejects a negative sample_freq.
var errSampleNegative = errors.New("sample frequency must not be negative")

// checkStartPosition checks that the optional start sequence and start time fit the deliver policy.
func (c *consumerCheck) checkStartPosition() *Error {
	hasSeq, hasTime := c.cfg.OptStartSeq > 0, c.cfg.OptStartTime != nil
	policy := deliverPolicyText(c.cfg.DeliverPolicy)
	switch c.cfg.DeliverPolicy {
	case DeliverByStartSequence:
		if !hasSeq {
			return missingStartError(policy, "start sequence")
		}
		if hasTime {
			return unexpectedStartError(policy, "time")
		}
		return nil
	case DeliverByStartTime:
		if !hasTime {
			return missingStartError(policy, "start time")
		}
		if hasSeq {
			return unexpectedStartError(policy, "start sequence")
		}
		return nil
	default:
	}
	switch {
	case hasSeq:
		return unexpectedStartError(policy, "sequence")
	case hasTime:
		return unexpectedStartError(policy, "time")
	case c.cfg.DeliverPolicy == DeliverLastPerSubject && len(c.cfg.Filters()) == 0:
		return missingStartError(policy, "filter subject")
	}
	return nil
}

// deliverPolicyText returns a deliver policy as error texts spell it.
func deliverPolicyText(d DeliverPolicy) string {
	switch d {
	case DeliverByStartSequence:
		return "by start sequence"
	case DeliverByStartTime:
		return "by start time"
	case DeliverLastPerSubject:
		return "last per subject"
	default:
		return d.String()
	}
}

func unexpectedStartError(policy, field string) *Error {
	return NewError(CodeConsumerInvalidPolicy, fmt.Sprintf(
		"consumer delivery policy is deliver %s, but optional start %s is also set", policy, field))
}

func missingStartError(policy, field string) *Error {
	return NewError(CodeConsumerInvalidPolicy, fmt.Sprintf(
		"consumer delivery policy is deliver %s, but optional %s is not set", policy, field))
}

func (c *consumerCheck) checkSampling() *Error {
	if _, err := ParseSampleFrequency(c.cfg.SampleFrequency); err != nil {
		return NewError(CodeConsumerInvalidSampling, err)
	}
	return nil
}

// ParseSampleFrequency parses sample_freq, "N" or "N%", which is the percentage of acks that are reported. An empty value
// is 0. Clients receive the text of the error, so that of strconv is returned unwrapped.
func ParseSampleFrequency(s string) (int, error) {
	if s == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(strings.TrimSuffix(s, "%"))
	if err != nil {
		return 0, err //nolint:wrapcheck // Clients receive the text unchanged.
	}
	if n < 0 {
		return 0, errSampleNegative
	}
	return n, nil
}
