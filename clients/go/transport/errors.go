package transport

import (
	"errors"
	"fmt"
	"time"
)

// Package holdfast exports and documents these errors.
var (
	ErrInvalid     = errors.New("holdfast: invalid input")
	ErrUnconfirmed = errors.New("holdfast: the server did not answer")
	ErrNotStored   = errors.New("holdfast: the job was not stored")
	ErrNoQueue     = errors.New("holdfast: no queue")
	ErrPermission  = errors.New("holdfast: permission denied")
)

// ErrTemporary marks a failure after which the same request is sent again.
var ErrTemporary = errors.New("temporary failure")

// A connectionError is a temporary failure of the connection.
type connectionError string

func (e connectionError) Error() string { return string(e) }

func (connectionError) Unwrap() error { return ErrTemporary }

// Is lets a frozen connection count as lost, because it is replaced.
func (e connectionError) Is(target error) bool { return e == errFrozen && target == ErrConnectionLost }

const (
	// ErrDisconnected means that nothing was written.
	ErrDisconnected = connectionError("the NATS connection is down")
	// ErrConnectionLost means that a request may have been written before its connection ended.
	ErrConnectionLost = connectionError("the NATS connection was lost")
	errFrozen         = connectionError("the NATS connection is frozen: the server has not answered a ping")
)

// The consequences of a call without an answer.
const (
	MayHaveEffect   = "the request may have taken effect"
	JobMayBeStored  = "the job may be stored"
	JobNotStored    = "the job was not stored"
	SomeMayBeStored = "this job was not stored, but others may be"
)

// An UnconfirmedError is the error of a call that got no answer. It matches [ErrUnconfirmed].
type UnconfirmedError struct {
	Limit       time.Duration
	Consequence string
	Last        error // of the last try
	Ended       error // of the caller's context
}

func (e UnconfirmedError) Error() string {
	if e.Ended != nil {
		return fmt.Sprintf("%v before the context ended, so %s (%v): %v", ErrUnconfirmed, e.Consequence, e.Last, e.Ended)
	}
	return fmt.Sprintf("%v for %g s, so %s (%v)", ErrUnconfirmed, e.Limit.Seconds(), e.Consequence, e.Last)
}

// Is also matches [ErrNotStored] if that is the consequence.
func (e UnconfirmedError) Is(target error) bool {
	return target == ErrUnconfirmed || (target == ErrNotStored && e.Consequence == JobNotStored)
}

func (e UnconfirmedError) Unwrap() error { return e.Ended }

// WithConsequence replaces the consequence that an [UnconfirmedError] states. It returns other errors unchanged.
func WithConsequence(err error, consequence string) error {
	e, ok := errors.AsType[UnconfirmedError](err)
	if !ok {
		return err
	}
	e.Consequence = consequence
	return e
}

// A doubtError is a failure that does not prove that a job is not stored, such as the rejection of a repeat.
type doubtError struct{ error }

func (e doubtError) Unwrap() error { return e.error }

// MayBeStored reports whether a job may be stored despite the error that a [Publisher] has given it.
func MayBeStored(err error) bool {
	_, inDoubt := errors.AsType[doubtError](err)
	return inDoubt || (errors.Is(err, ErrUnconfirmed) && !errors.Is(err, ErrNotStored))
}
