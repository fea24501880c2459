package jsapi

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file decides how durable a publish must be before it is acknowledged. The publisher can ask for a level in the
// header Holdfast-Ack, and a stream's metadata can set a default level and a weakest level.

// AckLevel is the durability that a publish must reach before it is acknowledged. A higher value is stronger, so levels can
// be compared with < and max.
type AckLevel uint8

// The levels. LevelUnset means that none was named.
const (
	LevelUnset AckLevel = iota
	// LevelNone promises only that the leader received the message; the PubAck has sequence 0.
	LevelNone
	// LevelLeader promises that the leader has it on disk; the PubAck's sequence is provisional.
	LevelLeader
	// LevelQuorum promises that a majority has it on disk and the leader has applied it.
	LevelQuorum
)

// knownLevels lists the levels for error texts.
const knownLevels = "quorum, leader, none"

func levelNames() []string { return []string{"", "none", "leader", "quorum"} }

// String returns the level's name in headers and metadata, "unset" for LevelUnset.
func (l AckLevel) String() string {
	if l == LevelUnset {
		return "unset"
	}
	return enumName(levelNames(), int(l))
}

// UnknownLevelError is the error of ParseAckLevel.
type UnknownLevelError struct {
	// Value is the rejected input.
	Value string
}

// Error names the value and the levels that are accepted.
func (e *UnknownLevelError) Error() string {
	return fmt.Sprintf("unknown ack level %q, accepted are %s", e.Value, knownLevels)
}

// ParseAckLevel parses the name of a level, in any case. Any other value, the empty one included,
// is an *UnknownLevelError.
func ParseAckLevel[T string | []byte](s T) (AckLevel, error) {
	if level := lookupAckLevel(s); level != LevelUnset {
		return level, nil
	}
	return LevelUnset, &UnknownLevelError{Value: string(s)}
}

// lookupAckLevel returns the level that s names, or LevelUnset. It does not allocate.
func lookupAckLevel[T string | []byte](s T) AckLevel {
	var lower [len("quorum")]byte
	if len(s) > len(lower) {
		return LevelUnset
	}
	for i := range len(s) {
		lower[i] = s[i] | 0x20 // lowers the case of a letter, and turns no other byte into a letter
	}
	switch string(lower[:len(s)]) {
	case "quorum":
		return LevelQuorum
	case "leader":
		return LevelLeader
	case "none":
		return LevelNone
	}
	return LevelUnset
}

// Stream metadata that Holdfast reads, in any case. Unknown keys that start with MetaHoldfast are rejected.
const (
	// MetaHoldfast is the prefix of all of Holdfast's keys.
	MetaHoldfast = "holdfast."
	// MetaAck is the level of a publish without Holdfast-Ack. The default is quorum.
	MetaAck = "holdfast.ack"
	// MetaMinAck is the weakest level that the stream accepts. The default is none.
	MetaMinAck = "holdfast.min_ack"
)

// AckLevels are the levels of one stream.
type AckLevels struct {
	// Default is the level of a publish without Holdfast-Ack.
	Default AckLevel
	// Floor is the weakest level accepted.
	Floor AckLevel
	// QuorumOnly rejects every weaker level, regardless of Floor. It is set for job queues, roll-ups and counters.
	QuorumOnly bool
}

// StreamAckLevels reads the levels of a stored stream. Unknown holdfast.* keys, unknown values, and settings that no
// publish could satisfy give error 10052, whose text lists the accepted values.
func StreamAckLevels(cfg *StreamConfig) (AckLevels, *Error) {
	return readLevelsWithInherited(cfg, cfg.Metadata)
}

func isHoldfastKey(key string) bool {
	return len(key) >= len(MetaHoldfast) && strings.EqualFold(key[:len(MetaHoldfast)], MetaHoldfast)
}

func isAckKey(key string) bool {
	return strings.EqualFold(key, MetaAck) || strings.EqualFold(key, MetaMinAck)
}

// isInherited reports whether an entry is already stored with a key that is not in lower case, such as "Holdfast.Team".
// Version 0.1.0 did not recognize such keys as its own, and stored them unchecked. An inherited entry never makes a
// configuration invalid, because its stream could otherwise no longer be loaded or updated.
func isInherited(stored map[string]string, key, value string) bool {
	old, ok := stored[key]
	return ok && old == value && !strings.HasPrefix(key, MetaHoldfast)
}

// readLevelsWithInherited reads the levels of cfg. stored is the stream's current metadata. An inherited entry that is a
// valid ack level, such as "Holdfast.Ack": "leader", takes effect. If that makes the levels contradict each other, all
// inherited entries are ignored.
func readLevelsWithInherited(cfg *StreamConfig, stored map[string]string) (AckLevels, *Error) {
	levels, err := readAckLevels(cfg, func(key, value string) bool {
		return isInherited(stored, key, value) && (!isAckKey(key) || lookupAckLevel(value) == LevelUnset)
	})
	if err != nil {
		return readAckLevels(cfg, func(key, value string) bool { return isInherited(stored, key, value) })
	}
	return levels, nil
}

// lowerHoldfastMetadata rewrites the new ack levels of a valid configuration in lower case.
func lowerHoldfastMetadata(metadata, stored map[string]string) {
	for _, key := range slices.Collect(maps.Keys(metadata)) {
		if value := metadata[key]; isAckKey(key) && !isInherited(stored, key, value) {
			delete(metadata, key)
			metadata[strings.ToLower(key)] = strings.ToLower(value)
		}
	}
}

// readAckLevels validates the holdfast.* keys other than a stream's job settings, and returns the levels. It ignores the
// entries for which skip returns true.
func readAckLevels(cfg *StreamConfig, skip func(key, value string) bool) (AckLevels, *Error) {
	levels := AckLevels{QuorumOnly: cfg.AllowRollup || cfg.AllowMsgCounter || cfg.IsJobQueue()}
	fields := map[string]*AckLevel{MetaAck: &levels.Default, MetaMinAck: &levels.Floor}
	for _, key := range slices.Sorted(maps.Keys(cfg.Metadata)) {
		if !isHoldfastKey(key) || slices.Contains(jobKeys(onStream), key) || skip(key, cfg.Metadata[key]) {
			continue
		}
		level, err := ParseAckLevel(cfg.Metadata[key])
		switch field := fields[strings.ToLower(key)]; {
		case slices.Contains(jobKeys(onConsumer), strings.ToLower(key)):
			err = errors.New("accepted only on a consumer of a job queue")
		case field == nil:
			err = fmt.Errorf("unknown key, known are %s, %s, %s", MetaAck, MetaMinAck, strings.Join(jobKeys(onStream), ", "))
		case err == nil && *field != LevelUnset && *field != level:
			err = fmt.Errorf("the same key in another case says %q, keep one of them", *field)
		default:
			*field = level
		}
		if err != nil {
			return AckLevels{}, ErrInvalidConfig(fmt.Sprintf("stream metadata %q: %v", key, err))
		}
	}
	levels.Default = cmp.Or(levels.Default, LevelQuorum)
	levels.Floor = cmp.Or(levels.Floor, LevelNone)
	if levels.Default < levels.Floor {
		return AckLevels{}, ErrInvalidConfig(fmt.Sprintf("stream metadata: %s %q is weaker than %s %q",
			MetaAck, levels.Default, MetaMinAck, levels.Floor))
	}
	if levels.QuorumOnly && levels.Default != LevelQuorum {
		return AckLevels{}, ErrInvalidConfig(fmt.Sprintf(
			"stream metadata: %s %q is not possible on a %s, accepted is quorum",
			MetaAck, levels.Default, quorumOnlyKind(cfg)))
	}
	return levels, nil
}

// quorumOnlyKind describes a stream that has AckLevels.QuorumOnly.
func quorumOnlyKind(cfg *StreamConfig) string {
	if cfg.IsJobQueue() {
		return "job queue"
	}
	return "stream with roll-ups or counters"
}

// Resolve returns the level of one publish. asked is the value of Holdfast-Ack, or empty. floor is the server's weakest
// level, and needQuorum the result of PublishHeaders.NeedsQuorum. Without the header, the level is the strongest that any
// rule requires. A header with an unknown or too weak level gives error 10003.
//
//nolint:revive // flag-parameter: needQuorum is a fact about the message, not a mode.
func (l AckLevels) Resolve(asked []byte, floor AckLevel, needQuorum bool) (AckLevel, *Error) {
	weakest := max(l.Floor, floor, LevelNone)
	if needQuorum || l.QuorumOnly {
		weakest = LevelQuorum
	}
	if len(asked) == 0 {
		return max(l.Default, weakest), nil
	}
	level, err := ParseAckLevel(asked)
	if err != nil {
		return LevelUnset, WithText(CodeBadRequest, HdrHoldfastAck+": "+err.Error())
	}
	if level < weakest {
		return LevelUnset, WithText(CodeBadRequest, fmt.Sprintf(
			"%s: level %q is weaker than the %q that this message needs", HdrHoldfastAck, level, weakest))
	}
	return level, nil
}
