package streamcopy

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// PrepareRestore is api.PrepareCreate for a STREAM.RESTORE. Unlike a create, it accepts a sealed stream.
func PrepareRestore(ac *api.Call, env *jsapi.StreamEnv) (*jsapi.StreamConfig, *jsapi.Error) {
	var req jsapi.RestoreRequest
	if bad := jsapi.DecodeStrict(ac.Body, &req); bad != nil {
		return nil, bad
	}
	sealed := req.Config.Sealed
	req.Config.Name, req.Config.Sealed = cmp.Or(req.Config.Name, ac.Req.Stream), false
	req.Config.Storage = cmp.Or(req.Config.Storage, jsapi.FileStorage) // zero cannot be encoded
	body, err := json.Marshal(&req.Config)
	if err != nil {
		return nil, jsapi.ErrInvalidJSON(err)
	}
	cfg, bad := api.PrepareCreate(&api.Call{Req: ac.Req, Body: body}, env)
	if bad != nil {
		return nil, bad
	}
	cfg.Sealed = sealed
	return cfg, rejectJobStream(cfg)
}

// IsRestore reports whether a directory row belongs to a restore in progress.
func IsRestore(row *record.StreamRow) bool {
	return row.Phase == record.StreamCreating && row.Request != nil &&
		strings.HasSuffix(row.Request.Subject, "."+jsapi.VerbStreamRestore.String()+"."+row.Name)
}

// rejectJobStream rejects a job queue and its partners. The archive has no place for the states of jobs, and the three
// streams agree only if they are copied at one instant.
func rejectJobStream(cfg *jsapi.StreamConfig) *jsapi.Error {
	var kind string
	switch {
	case cfg.IsJobQueue():
		kind = "a job queue"
	case cfg.DeadLetterFor() != "":
		kind = "the dead-letter stream of a job queue"
	case cfg.HistoryFor() != "":
		kind = "the history stream of a job queue"
	default:
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, "the stream is "+kind+
		`, and a stream backup cannot hold the states of jobs; use "holdfast backup" and "holdfast restore"`)
}

// DecodeBackup reads a STREAM.SNAPSHOT of a stream with this configuration.
func DecodeBackup(ac *api.Call, cfg *jsapi.StreamConfig) (*jsapi.SnapshotRequest, *jsapi.Error) {
	req := new(jsapi.SnapshotRequest)
	if bad := cmp.Or(jsapi.DecodeStrict(ac.Body, req), req.Check()); bad != nil {
		return nil, bad
	}
	return req, rejectJobStream(cfg)
}
