package jsapi

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// errSampleNegative refuses a negative sample_freq.
var errSampleNegative = errors.New("sample frequency must not be negative")

// checkStartPosition judges the deliver policy against the optional start fields.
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

// deliverPolicyText is how error texts spell a deliver policy.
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

// ParseSampleFrequency parses sample_freq, "N" or "N%": how many of 100 acks are reported. Empty
// is 0. The error is the number parser's, whose text goes over the wire.
func ParseSampleFrequency(s string) (int, error) {
	if s == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(strings.TrimSuffix(s, "%"))
	if err != nil {
		return 0, err //nolint:wrapcheck // The text goes over the wire as it is.
	}
	if n < 0 {
		return 0, errSampleNegative
	}
	return n, nil
}
