package request

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Call is an API request on its way to the leader that replies.
type Call struct {
	Account *accounts.Account
	Req     jsapi.Request
	Msg     *ports.Msg
	At      time.Time
	// Group is the group whose leader must reply, as last looked up.
	Group uint32
	// Spare is true if another node was the known leader when the request arrived, and may have replied.
	Spare bool
	// Mine is true if this node accepted the request as the leader.
	Mine bool
	// void is true if a later request makes it harmful to execute this spare.
	void bool
	// origin is the requester of a direct get that came through a service import, once it was looked up.
	origin *requester
	// InterestKnown is true once the engine has waited for the link's interest table.
	InterestKnown bool
	// PassedBarrier is true once the engine has waited for earlier publishes without a reply subject.
	PassedBarrier bool
	// PassedGate is true once the new owner of a moved stream has checked that this is no copy of a passed request.
	PassedGate bool
	// Relayed is true if another node held this direct get, and Confirmed once the absence of its stream was checked.
	Relayed, Confirmed bool
	// OriginsFetched is true once the streams that its configuration mirrors or sources were read from their leaders.
	OriginsFetched bool
	// ForOrigin is true if this direct get named the origin of the mirror that Req names now.
	ForOrigin bool
	// Creating is the stream whose creation this copy of the request waits for.
	Creating record.StreamID
	// Target is set by the engine for a request that the trail covers.
	Target *trail.Target
	// holder is set by Holder.DirectClient.
	holder *Holder
}

// ReadOnly reports whether the request changes nothing.
func (c *Call) ReadOnly() bool { return Repeatable(c.Req.Verb) && !creates(c.Req.Verb) }

// StreamKey returns the stream that the request names.
func (c *Call) StreamKey() directory.Key {
	return directory.Key{Account: c.Account.Name, Name: c.Req.Stream}
}

// API wraps the call so that its reply is counted and sent.
func (c *Call) API() *api.Call {
	ac := &api.Call{Req: c.Req, Header: c.Msg.Header, Body: c.Msg.Data, Limit: c.Account.ReplyLimit}
	if c.Req.Verb == jsapi.VerbDirectGet { // not counted, and only errors come this way
		ac.Reply = c.directError
		return ac
	}
	ac.Reply = func(body []byte) {
		c.Account.Reply(ac, c.Msg.Reply, body)
		c.audit(body)
		c.recordInTrail(body)
	}
	ac.Failed = c.Account.CountError
	return ac
}

// RejectOverloaded counts the call as rejected and replies with error 10167.
func (c *Call) RejectOverloaded() {
	c.Account.CountRejected()
	c.API().Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
}

// Repeatable reports whether executing a request late or twice is harmless. A repeated delete, purge or update would
// destroy newer data.
func Repeatable(v jsapi.Verb) bool {
	switch v {
	case jsapi.VerbInfo, jsapi.VerbStreamNames, jsapi.VerbStreamList, jsapi.VerbStreamInfo, jsapi.VerbStreamMsgGet,
		jsapi.VerbConsumerInfo, jsapi.VerbConsumerNames, jsapi.VerbConsumerList, jsapi.VerbDirectGet, jsapi.VerbUnknown,
		jsapi.VerbJobInfo, jsapi.VerbJobList, jsapi.VerbJobResults, jsapi.VerbJobStats, jsapi.VerbJobWorkers,
		jsapi.VerbJobSearch:
		return true
	default:
		return creates(v)
	}
}

func creates(v jsapi.Verb) bool {
	switch v {
	case jsapi.VerbStreamCreate, jsapi.VerbConsumerCreate, jsapi.VerbConsumerDurableCreate, jsapi.VerbJobDeclare:
		return true
	default:
		return false
	}
}

// changes reports whether a request may change or delete a stream or a consumer.
func changes(v jsapi.Verb) bool {
	switch v {
	case jsapi.VerbStreamDelete, jsapi.VerbStreamUpdate, jsapi.VerbConsumerDelete, jsapi.VerbConsumerPause,
		jsapi.VerbConsumerReset, jsapi.VerbJobConfigure:
		return true
	default:
		return false
	}
}

// IsStepDown reports whether a request is a step-down.
func IsStepDown(v jsapi.Verb) bool {
	return v == jsapi.VerbStreamLeaderStepdown || v == jsapi.VerbConsumerLeaderStepdown
}
