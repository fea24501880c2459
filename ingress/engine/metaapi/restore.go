package metaapi

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/streamcopy"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// prepareNew validates a STREAM.CREATE or a STREAM.RESTORE, and returns the configuration to store.
func prepareNew(ac *api.Call, env *jsapi.StreamEnv) (*jsapi.StreamConfig, *jsapi.Error) {
	if ac.Req.Verb == jsapi.VerbStreamRestore {
		return streamcopy.PrepareRestore(ac, env)
	}
	return api.PrepareCreate(ac, env)
}

// RejectRestore replies to a STREAM.RESTORE of an existing stream. As in JetStream, an invalid request comes first.
func (r *Rules) RejectRestore(ac *api.Call, row *record.StreamRow) {
	_, bad := streamcopy.PrepareRestore(ac, r.createEnv(row.Account, row.Group))
	if bad == nil {
		bad = jsapi.NewError(jsapi.CodeStreamNameExistRestoreFailed)
	}
	ac.Error(bad)
}

// errRestoring is the reply to a create or restore of a name that a restore has reserved.
func errRestoring(verb jsapi.Verb) *jsapi.Error {
	code := jsapi.CodeStreamNameExist
	if verb == jsapi.VerbStreamRestore {
		code = jsapi.CodeStreamNameExistRestoreFailed
	}
	return jsapi.WithText(code, "stream name already in use by a restore in progress; "+
		"if its client has gone, retry in a few seconds")
}
