package journal

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Verb is a reply that only workflows send.
type Verb string

// The verbs.
const (
	VerbRead    Verb = "+READ"
	VerbAwait   Verb = "+AWAIT"
	VerbWake    Verb = "+WAKE"
	VerbPolicy  Verb = "+POLICY"
	VerbRestart Verb = "+RESTART"
)

// Reply is what a worker's reply says about its workflow. It shares the memory of the body.
type Reply struct {
	// Append is nil if the reply has none.
	Append *Append
	// Verb is empty if an ordinary reply follows the append.
	Verb Verb

	// Number is the index of VerbRead, or the milliseconds of VerbWake.
	Number int
	// OfFailure is set if VerbRead asks for the journal of the job whose failure this job handles.
	OfFailure bool
	Await     Await
	// Consumed and Arguments are those of VerbRestart.
	Consumed  []string
	Arguments []byte
}

func badJournal(format string, args ...any) string {
	return jsapi.ReplyErrPrefix + "bad journal: " + fmt.Sprintf(format, args...)
}

func tooLarge(format string, args ...any) string {
	return jsapi.ReplyErrTooLarge + ": " + fmt.Sprintf(format, args...)
}

func decodeOptions(text []byte, options any) (rejection string) {
	if err := jsapi.DecodeStrict(text, options); err != nil {
		return badJournal("%.200s", err.Description)
	}
	return ""
}

// ParseReply reads a worker's reply, and returns nil if it is an ordinary one. Otherwise rest is the ordinary reply that it
// ends with, by default a renewal. rejection is the answer to a reply that must have no effect.
func ParseReply(body []byte) (r *Reply, rest []byte, rejection string) {
	var entries *Append
	if text, ok := bytes.CutPrefix(body, []byte("+JOURNAL ")); ok {
		entries = new(Append)
		if body, rejection = entries.parse(text); rejection != "" {
			return nil, nil, rejection
		}
	}
	word, args, _ := bytes.Cut(body, []byte{' '})
	switch Verb(word) {
	case VerbRead, VerbAwait, VerbWake, VerbPolicy, VerbRestart:
		r = &Reply{Append: entries, Verb: Verb(word)}
		rejection = r.parseArguments(args)
		return r, []byte(jsapi.ReplyProgress), rejection
	}
	if entries == nil {
		return nil, body, ""
	}
	if len(body) == 0 {
		body = []byte(jsapi.ReplyProgress)
	}
	return &Reply{Append: entries}, body, ""
}

func (r *Reply) parseArguments(args []byte) (rejection string) {
	switch r.Verb {
	case VerbAwait:
		return r.Await.parse(args)
	case VerbRestart:
		var options struct {
			Signals []string `json:"signals"`
		}
		args, r.Arguments, _ = bytes.Cut(args, []byte{'\n'})
		rejection = decodeOptions(args, &options)
		r.Consumed = options.Signals
		return rejection
	case VerbPolicy:
		return ""
	case VerbRead:
		args, r.OfFailure = bytes.CutSuffix(args, []byte(" failure"))
	case VerbWake:
		if r.Append != nil {
			return badJournal("%s comes after the lease, so it takes no entries", r.Verb)
		}
	}
	var err error
	if r.Number, err = strconv.Atoi(string(args)); err != nil || r.Number < 0 {
		return badJournal("%s takes a whole number from 0, not %.64q", r.Verb, args)
	}
	return ""
}

// maxArguments bounds the arguments of a restart.
const maxArguments = 1 << 20

// CheckArguments returns the answer to a restart whose arguments exceed their limit, or the room in the job's message.
func (r *Reply) CheckArguments(room int) (rejection string) {
	if room = max(min(room, maxArguments), 0); len(r.Arguments) > room {
		return tooLarge("the arguments of the restart have %d bytes, and the limit is %d: pass a reference to large data",
			len(r.Arguments), room)
	}
	return ""
}
