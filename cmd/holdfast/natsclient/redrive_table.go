package natsclient

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// RedriveFlags are the flags of every command that redrives dead jobs.
type RedriveFlags struct {
	RetryFailed bool  `xor:"retry" help:"Try the step that a workflow died of again, even if other steps began after its failure. Of a map, only the dead children run again. Do not use it if those steps undid earlier work."`
	Replay      bool  `xor:"retry" help:"Continue a workflow that died of a saved failure, and keep that failure, because its code now catches the error."`
	Relatives   *bool `negatable:"" help:"Also redrive the dead children and dependencies that the jobs need (default: yes)."`
}

// NewRequest returns a request with these options.
func (f *RedriveFlags) NewRequest() jsapi.RedriveRequest {
	return jsapi.RedriveRequest{RetryFailed: f.RetryFailed, Replay: f.Replay, Relatives: f.Relatives}
}
