package config

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication/placement"
)

// The default and the lower limit of Config.MoveRate. A slower copy could be taken for stuck.
const (
	defaultMoveRate = 32 << 20
	minMoveRate     = 64 << 10
)

var zonePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

func (c *Config) checkPlacement(v *problems) {
	switch {
	case c.Copies == 0:
	case c.Copies != 3 && c.Copies != 5:
		v.add("--copies", fmt.Sprintf("is %d", c.Copies), "give all, 3 or 5")
	case len(c.Peers) > 0:
		v.add("--copies", fmt.Sprintf("is %d, but with --peers every node stores every stream", c.Copies),
			"give --copies all, or find the other nodes with --join")
	case c.MaxVoters > 0 && c.MaxVoters < c.Copies:
		v.add("--copies", fmt.Sprintf("is %d and every copy votes, but --max-voters is %d", c.Copies, c.MaxVoters),
			fmt.Sprintf("give --max-voters %d or more", c.Copies))
	}
	if c.Zone != "" && !zonePattern.MatchString(c.Zone) {
		v.add("--zone", fmt.Sprintf("%q is not a valid zone", c.Zone),
			"give 1 to 63 letters, digits, '-', '_' and '.', beginning with a letter or digit")
	}
	if c.MoveRate != 0 && c.MoveRate < minMoveRate {
		v.add("--move-rate", fmt.Sprintf("is %d bytes per second", c.MoveRate), "give at least 64KiB")
	}
	if _, err := parseTuning(c.PlacementTuning); err != nil {
		v.add("--placement-tuning", err.Error(),
			"give durations for stable, stuck, retire, rest and window, and whole numbers for min-bytes and min-rate")
	}
}

// parseTuning parses Config.PlacementTuning.
func parseTuning(text string) (placement.Settings, error) {
	var s placement.Settings
	waits := map[string]*time.Duration{
		"stable": &s.Stable, "grow": &s.Grow, "stuck": &s.Stuck, "retire": &s.Retire, "rest": &s.Rest, "window": &s.Window,
	}
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		key, value, _ := strings.Cut(pair, "=")
		wait, _ := jsapi.ParseDuration(value)        // 0 is rejected below
		number, _ := strconv.ParseInt(value, 10, 64) // likewise
		switch {
		case waits[key] != nil && wait > 0:
			*waits[key] = wait
		case key == "min-bytes" && number > 0:
			s.MinBytes = number
		case key == "min-rate" && number > 0:
			s.MinRate = float64(number)
		default:
			return s, fmt.Errorf("%q is not a known key with a positive value", pair)
		}
	}
	return s, nil
}

// PlacementRules returns the waiting times and thresholds of placement.
func (s *Settings) PlacementRules() placement.Settings {
	rules, _ := parseTuning(s.PlacementTuning) // it has been validated
	return rules.WithDefaults()
}

// MoveBytesPerSecond returns the limit on the data that this node sends for balance.
func (s *Settings) MoveBytesPerSecond() int { return cmp.Or(s.MoveRate, defaultMoveRate) }

// DescribeCopies returns a number of copies as --copies spells it.
func DescribeCopies(copies int) string {
	if copies == 0 {
		return "all"
	}
	return strconv.Itoa(copies)
}
