package journal

import (
	"bytes"
	"cmp"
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
	VerbDone    Verb = "+DONE"
	VerbResults Verb = "+RESULTS"
)

// Reply is the workflow part of a worker's reply. It shares the memory of the body.
type Reply struct {
	// Append is nil if the reply has none.
	Append *Append
	// Verb is empty if an ordinary reply follows the append.
	Verb Verb

	// Number is the index of VerbRead, the position of VerbResults, or the milliseconds of VerbWake.
	Number int
	// Batch is that of VerbResults.
	Batch string
	// OfFailure is set if VerbRead asks for the journal of the job whose failure this job handles.
	OfFailure bool
	// Whole is set if VerbRead asks for the unset fields in the values of steps; see package unset.
	Whole bool
	Await Await
	// Round describes the restart of VerbRestart, or the one that VerbDone may cause.
	Round Round
	// Arguments are those of VerbRestart.
	Arguments []byte
	// Result and RestartsIfUnread are those of VerbDone.
	Result           []byte
	RestartsIfUnread bool
}

// Round holds the options of a restart.
type Round struct {
	// Consumed are the signals to remove.
	Consumed []string `json:"signals"`
	// Version is that of the worker's code.
	Version uint32 `json:"version"`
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

// ParseReply reads the workflow part of a worker's reply, and returns nil if it has none. rest is the ordinary reply that
// follows that part: an ack after +DONE, and by default a renewal. rejection is the answer if the reply is invalid.
func ParseReply(body []byte) (r *Reply, rest []byte, rejection string) {
	var entries *Append
	if text, ok := bytes.CutPrefix(body, []byte("+JOURNAL ")); ok {
		entries = new(Append)
		body, rejection = entries.parse(text)
		if rejection != "" {
			return nil, nil, rejection
		}
	}
	word, args, _ := bytes.Cut(body, []byte{' '})
	switch Verb(word) {
	case VerbDone:
		if len(args) == 0 { // it stays an unknown reply
			break
		}
		r = &Reply{Append: entries, Verb: VerbDone}
		rejection = r.parseDone(args)
		return r, []byte(jsapi.ReplyAck), rejection
	case VerbRead, VerbAwait, VerbWake, VerbPolicy, VerbRestart, VerbResults:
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
		args, r.Arguments, _ = bytes.Cut(args, []byte{'\n'})
		rejection = decodeOptions(args, &r.Round)
		return cmp.Or(rejection, checkVersion(r.Round.Version))
	case VerbResults:
		position, batch, _ := bytes.Cut(args, []byte{' '})
		args = position
		r.Batch = string(batch)
	case VerbPolicy, VerbDone: // the options of +DONE are parsed with its result
		return ""
	case VerbRead:
		args, r.OfFailure = bytes.CutSuffix(args, []byte(" failure"))
		args, r.Whole = bytes.CutSuffix(args, []byte(" whole"))
	case VerbWake:
		if r.Append != nil {
			return badJournal("%s comes after the lease, so it takes no entries", r.Verb)
		}
	}
	var err error
	r.Number, err = strconv.Atoi(string(args))
	if err != nil || r.Number < 0 {
		return badJournal("%s takes a whole number from 0, not %.64q", r.Verb, args)
	}
	return ""
}

func (r *Reply) parseDone(args []byte) (rejection string) {
	var options struct {
		Round
		OnUnread string `json:"on_unread"`
	}
	args, r.Result, _ = bytes.Cut(args, []byte{'\n'})
	rejection = decodeOptions(args, &options)
	if rejection != "" {
		return rejection
	}
	if len(r.Result) > jsapi.MaxJobValue {
		return tooLarge("the result has %d bytes, and the limit is %d: store it elsewhere, and return a reference",
			len(r.Result), jsapi.MaxJobValue)
	}
	r.Round, r.RestartsIfUnread = options.Round, options.OnUnread != ""
	return cmp.Or(checkVersion(options.Version), checkOption("on_unread", options.OnUnread, "restart"))
}

// CheckArguments rejects a restart whose arguments exceed freeBytes.
func (r *Reply) CheckArguments(freeBytes int) (rejection string) {
	freeBytes = max(freeBytes, 0)
	if len(r.Arguments) > freeBytes {
		return tooLarge("the arguments of the restart have %d bytes, and the limit is %d: pass a reference to large data",
			len(r.Arguments), freeBytes)
	}
	return ""
}
