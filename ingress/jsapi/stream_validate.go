package jsapi

import (
	"fmt"
	"strings"
	"time"
)

// StreamEnv supplies the facts that CheckStreamConfig needs in addition to the configuration. The zero value has no limits
// and no other streams.
type StreamEnv struct {
	// MaxVoters is the number of voters, which bounds num_replicas; 0 is no bound.
	MaxVoters int
	// MaxDuplicates bounds duplicate_window; 0 is no bound.
	MaxDuplicates time.Duration
	// MaxBytesRequired requires every stream to set max_bytes.
	MaxBytesRequired bool
	// MaxStreamBytesFile and MaxStreamBytesMemory bound max_bytes by storage; 0 or less is no
	// bound.
	MaxStreamBytesFile   int64
	MaxStreamBytesMemory int64
	// Lookup returns another stream of the account, or nil if it does not exist. Lookup itself may be nil.
	Lookup func(name string) *StreamConfig
	// CheckSubject, if set, rejects a subject that the server cannot subscribe to.
	CheckSubject func(subject string) error
	// StoredMetadata is the metadata that the stream has now, if it exists.
	StoredMetadata map[string]string
	// Pedantic turns silent adjustments into errors.
	Pedantic bool
}

func (e *StreamEnv) findStream(name string) *StreamConfig {
	if e.Lookup == nil {
		return nil
	}
	return e.Lookup(name)
}

// streamCheck is one run of CheckStreamConfig. A step named check… only validates cfg; one named normalize… also adjusts it
// in place.
type streamCheck struct {
	cfg *StreamConfig
	env *StreamEnv
}

// CheckStreamRequest runs the checks that only STREAM.CREATE has, before CheckStreamConfig. stream is the name in the
// request's subject. It returns error 10056, 10128 or 10052.
func CheckStreamRequest(stream string, cfg *StreamConfig) *Error {
	switch {
	case cfg.Name != stream:
		return NewError(CodeStreamMismatch)
	case strings.ContainsAny(stream, `\/`):
		return NewError(CodeStreamNameContainsPathSeparators)
	case cfg.Sealed:
		return ErrInvalidConfig("stream configuration for create can not be sealed")
	case cfg.MirrorDirect && cfg.Mirror == nil:
		return ErrInvalidConfig("stream has no mirror but does have mirror direct")
	}
	return nil
}

// CheckStreamConfig validates a configuration in JetStream's order. It returns the configuration to store: a copy with the
// defaults and the static metadata.
func CheckStreamConfig(cfg *StreamConfig, env *StreamEnv) (*StreamConfig, *Error) {
	c := streamCheck{cfg: cfg.Clone(), env: env}
	steps := [...]func() *Error{
		c.checkNameAndSizes,
		c.normalizeEnums,
		c.normalizeReplicas,
		c.normalizeLimits,
		c.normalizeJobSettings,
		c.checkMaxAge,
		c.normalizeDuplicateWindow,
		c.checkDenyPurge,
		c.checkCounter,
		c.checkDiscardPerSubject,
		c.normalizeDeleteMarkers,
		c.normalizeSchedules,
		c.checkPersistMode,
		c.normalizeMirror,
		c.checkSources,
		c.checkExternals,
		c.checkCycles,
		c.normalizeSubjects,
		c.checkMaxBytes,
		c.checkSubjectTransform,
		c.normalizeRepublish,
		c.normalizePlacement,
		c.checkVoters,
		c.normalizeAckLevels,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return c.cfg.WithStaticMetadata(), nil
}

func (c *streamCheck) checkNameAndSizes() *Error {
	switch cfg := c.cfg; {
	case !ValidName(cfg.Name):
		return ErrInvalidConfig(`stream name is required and can not contain '.', '*', '>', '\', '/'`)
	case len(cfg.Name) > MaxNameLen:
		return ErrInvalidConfig(fmt.Sprintf("stream name is too long, maximum allowed is %d", MaxNameLen))
	case len(cfg.Description) > MaxDescriptionLen:
		return ErrInvalidConfig(fmt.Sprintf("stream description is too long, maximum allowed is %d",
			MaxDescriptionLen))
	case metadataLen(cfg.WithStaticMetadata().Metadata) > MaxMetadataLen:
		return ErrInvalidConfig(fmt.Sprintf("stream metadata exceeds maximum size of %d bytes",
			MaxMetadataLen))
	}
	return nil
}

func (c *streamCheck) normalizeEnums() *Error {
	cfg := c.cfg
	if cfg.Storage == StorageUnset {
		cfg.Storage = FileStorage
	}
	switch {
	case cfg.Retention > WorkQueuePolicy:
		return ErrInvalidConfig("invalid retention")
	case cfg.Discard > DiscardNew:
		return ErrInvalidConfig("invalid discard policy")
	case cfg.Compression > S2Compression:
		return ErrInvalidConfig("invalid compression")
	case cfg.Storage > MemoryStorage:
		return ErrInvalidConfig("invalid storage type")
	}
	return nil
}

func (c *streamCheck) normalizeReplicas() *Error {
	if c.cfg.Replicas == 0 {
		c.cfg.Replicas = 1
	}
	if c.cfg.Replicas > MaxReplicas {
		return ErrInvalidConfig(fmt.Sprintf("maximum replicas is %d", MaxReplicas))
	}
	if c.cfg.Replicas < 0 {
		return NewError(CodeReplicasCountCannotBeNegative)
	}
	return nil
}

func (c *streamCheck) normalizeLimits() *Error {
	cfg, pedantic := c.cfg, c.env.Pedantic
	if err := normalizeLimit(&cfg.MaxMsgs, "max_msgs", pedantic); err != nil {
		return err
	}
	if err := normalizeLimit(&cfg.MaxMsgsPer, "max_msgs_per_subject", pedantic); err != nil {
		return err
	}
	if err := normalizeLimit(&cfg.MaxBytes, "max_bytes", pedantic); err != nil {
		return err
	}
	if err := normalizeLimit(&cfg.MaxMsgSize, "max_msg_size", pedantic); err != nil {
		return err
	}
	return normalizeLimit(&cfg.MaxConsumers, "max_consumers", pedantic)
}

// normalizeLimit turns 0 and negative values into -1, which means no limit. In pedantic mode, a value below -1 is an error.
//
//nolint:revive // flag-parameter: the request's own flag.
func normalizeLimit[T int | int32 | int64](v *T, name string, pedantic bool) *Error {
	if *v < -1 && pedantic {
		return ErrPedantic(name + " must be set to -1")
	}
	if *v <= 0 {
		*v = -1
	}
	return nil
}

func (c *streamCheck) checkMaxAge() *Error {
	if c.cfg.MaxAge < 0 {
		return ErrInvalidConfig("max age can not be negative")
	}
	if c.cfg.MaxAge != 0 && c.cfg.MaxAge < MinWindow {
		return ErrInvalidConfig("max age needs to be >= 100ms")
	}
	return nil
}

func (c *streamCheck) normalizeDuplicateWindow() *Error {
	cfg, limit := c.cfg, c.env.MaxDuplicates
	if cfg.Duplicates == 0 && cfg.Mirror == nil && len(cfg.Sources) == 0 {
		if err := c.applyDefaultWindow(); err != nil {
			return err
		}
	}
	switch {
	case cfg.Duplicates < 0:
		return ErrInvalidConfig("duplicates window can not be negative")
	case cfg.MaxAge != 0 && cfg.Duplicates > cfg.MaxAge:
		return ErrInvalidConfig("duplicates window can not be larger then max age")
	case limit > 0 && cfg.Duplicates > limit:
		return ErrInvalidConfig("duplicates window can not be larger then server limit of " + limit.String())
	case cfg.Duplicates > 0 && cfg.Duplicates < MinWindow:
		return ErrInvalidConfig("duplicates window needs to be >= 100ms")
	}
	return nil
}

func (c *streamCheck) applyDefaultWindow() *Error {
	cfg, window := c.cfg, DefaultDuplicateWindow
	if limit := c.env.MaxDuplicates; limit > 0 && window > limit {
		if c.env.Pedantic {
			return ErrPedantic("duplicate window limits are higher than current limits")
		}
		window = limit
	}
	if cfg.MaxAge != 0 && cfg.MaxAge < window {
		if c.env.Pedantic {
			return ErrPedantic("duplicate window cannot be bigger than max age")
		}
		window = cfg.MaxAge
	}
	cfg.Duplicates = window
	return nil
}

func (c *streamCheck) checkDenyPurge() *Error {
	if c.cfg.DenyPurge && c.cfg.AllowRollup {
		return ErrInvalidConfig("roll-ups require the purge permission")
	}
	return nil
}

func (c *streamCheck) checkCounter() *Error {
	cfg := c.cfg
	switch {
	case !cfg.AllowMsgCounter:
	case cfg.Discard == DiscardNew:
		return ErrInvalidConfig("counter stream cannot use discard new")
	case cfg.AllowMsgTTL:
		return ErrInvalidConfig("counter stream cannot use message TTLs")
	case cfg.AllowSchedules:
		return ErrInvalidConfig("counter stream cannot use message schedules")
	case cfg.Retention != LimitsPolicy:
		return ErrInvalidConfig("counter stream can only use limits retention")
	}
	return nil
}

func (c *streamCheck) checkDiscardPerSubject() *Error {
	switch {
	case !c.cfg.DiscardNewPer:
	case c.cfg.Discard != DiscardNew:
		return ErrInvalidConfig("discard new per subject requires discard new policy to be set")
	case c.cfg.MaxMsgsPer <= 0:
		return ErrInvalidConfig("discard new per subject requires max msgs per subject > 0")
	}
	return nil
}

func (c *streamCheck) normalizeDeleteMarkers() *Error {
	cfg := c.cfg
	switch ttl := cfg.DeleteMarkerTTL; {
	case ttl == 0:
		return nil
	case ttl < 0:
		return ErrInvalidConfig("subject delete marker TTL must not be negative")
	case ttl < MinMarkerTTL:
		return ErrInvalidConfig("subject delete marker TTL must be at least 1 second")
	}
	if !cfg.AllowMsgTTL {
		if c.env.Pedantic {
			return ErrInvalidConfig("subject delete marker cannot be set if message TTLs are disabled")
		}
		cfg.AllowMsgTTL = true
	}
	return c.forceRollup("subject delete marker cannot be set if roll-ups are disabled")
}

// forceRollup enables rollups for a feature that needs them. In pedantic mode it returns an error with pedanticText.
func (c *streamCheck) forceRollup(pedanticText string) *Error {
	if c.cfg.AllowRollup {
		return nil
	}
	if c.env.Pedantic {
		return ErrInvalidConfig(pedanticText)
	}
	c.cfg.AllowRollup, c.cfg.DenyPurge = true, false
	return nil
}

func (c *streamCheck) normalizeSchedules() *Error {
	if !c.cfg.AllowSchedules {
		return nil
	}
	if c.cfg.Discard == DiscardNew && !c.cfg.IsJobQueue() {
		return ErrInvalidConfig("message scheduling cannot use discard new")
	}
	return c.forceRollup("message scheduling cannot be set if roll-ups are disabled")
}

func (c *streamCheck) checkPersistMode() *Error {
	switch cfg := c.cfg; {
	case cfg.PersistMode != PersistAsync:
	case cfg.Storage != FileStorage:
		return ErrInvalidConfig("async persist mode is only supported on file storage")
	case cfg.Replicas > 1:
		return ErrInvalidConfig("async persist mode is not supported on replicated streams")
	case cfg.AllowAtomic:
		return ErrInvalidConfig("async persist mode is not supported with atomic batch publish")
	}
	return nil
}

func (c *streamCheck) checkMaxBytes() *Error {
	limit := c.env.MaxStreamBytesFile
	if c.cfg.Storage == MemoryStorage {
		limit = c.env.MaxStreamBytesMemory
	}
	if c.env.MaxBytesRequired && c.cfg.MaxBytes <= 0 {
		return NewError(CodeStreamMaxBytesRequired)
	}
	if limit > 0 && c.cfg.MaxBytes > limit {
		return NewError(CodeStreamMaxStreamBytesExceeded)
	}
	return nil
}

func (c *streamCheck) checkSubjectTransform() *Error {
	t := c.cfg.SubjectTransform
	if t == nil {
		return nil
	}
	return checkTransform(t, CodeStreamTransformInvalidSource, CodeStreamTransformInvalidDestination)
}

// checkTransform validates a transform. An empty destination is valid, and leaves subjects unchanged.
func checkTransform(t *SubjectTransform, badSource, badDest ErrCode) *Error {
	if t.Source != "" && !ValidSubject(t.Source) {
		return NewError(badSource, fmt.Errorf("%w %s", ErrBadSubject, t.Source))
	}
	if t.Destination == "" {
		return nil
	}
	if err := checkDestination(t.Destination); err != nil {
		return NewError(badDest, err)
	}
	if _, err := ParseTransform(t.Source, t.Destination); err != nil {
		return NewError(badDest, err)
	}
	return nil
}

func (c *streamCheck) normalizeRepublish() *Error {
	cfg, r := c.cfg, c.cfg.RePublish
	if r == nil {
		return nil
	}
	if r.Source == "" {
		if c.env.Pedantic {
			return ErrPedantic("republish source can not be empty")
		}
		r.Source = ">"
	}
	// Republishing ">" to ">" is a cycle, unless a transform rewrites the stream's only subject. It then means that each
	// message is republished on its transformed subject.
	if t := cfg.SubjectTransform; r.Destination == ">" && r.Source == ">" && t != nil &&
		len(cfg.Subjects) == 1 && t.Source == cfg.Subjects[0] {
		if c.env.Pedantic {
			return ErrPedantic("implicit republish based on subject transform")
		}
		r.Source, r.Destination = t.Destination, t.Destination
	}
	for _, s := range cfg.Subjects {
		if SubjectsOverlap(r.Destination, s) {
			return ErrInvalidConfig("stream configuration for republish destination forms a cycle")
		}
	}
	if r.Destination == "" {
		return nil
	}
	if _, err := ParseTransform(r.Source, r.Destination); err != nil {
		return ErrInvalidConfig(fmt.Sprintf(
			"stream configuration for republish with transform from '%s' to '%s' not valid",
			r.Source, r.Destination))
	}
	return nil
}

func (c *streamCheck) normalizePlacement() *Error {
	p := c.cfg.Placement
	if p != nil && p.Preferred != "" {
		return ErrInvalidConfig("preferred server not permitted in placement")
	}
	if p != nil && p.Cluster == "" && p.Tags == nil {
		c.cfg.Placement = nil
	}
	return nil
}

// checkVoters rejects more replicas than the cluster has voters.
func (c *streamCheck) checkVoters() *Error {
	switch n := c.env.MaxVoters; {
	case n <= 0 || c.cfg.Replicas <= n:
		return nil
	case n == 1:
		return NewError(CodeStreamReplicasNotSupported)
	default:
		return NewError(CodeClusterNoPeers, fmt.Sprintf(
			"no suitable peers for placement, num_replicas %d exceeds the %d voters", c.cfg.Replicas, n))
	}
}

func (c *streamCheck) normalizeAckLevels() *Error {
	if _, err := readLevelsWithInherited(c.cfg, c.env.StoredMetadata); err != nil {
		return err
	}
	lowerHoldfastMetadata(c.cfg.Metadata, c.env.StoredMetadata)
	return nil
}
