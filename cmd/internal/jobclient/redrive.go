package jobclient

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// RedriveRequest is the whole body of STREAM.REDRIVE. jsapi's type lacks Forget in order to stay comparable.
type RedriveRequest struct {
	jsapi.RedriveRequest
	Forget []string `json:"forget,omitempty"`
	// Relatives makes a selective request bring back dead relatives, as any other does. SendRedrive sets it.
	Relatives bool `json:"relatives,omitempty"`
}

// RedriveWarning describes something that a redrive has left undone.
type RedriveWarning = jsapi.RedriveWarning

// RedriveReply is the whole reply to STREAM.REDRIVE.
type RedriveReply struct {
	jsapi.RedriveResponse
	Warnings []RedriveWarning `json:"warnings,omitempty"`
}

// Redrive moves dead letters back, together with the relatives that their jobs need. After an error, the reply has the
// counts that were reached.
func (c Client) Redrive(ctx context.Context, queue string, req RedriveRequest) (RedriveReply, error) {
	return SendRedrive(req, func(req RedriveRequest) (RedriveReply, error) {
		return callStream[RedriveReply](ctx, c, jsapi.VerbStreamRedrive, queue, req)
	})
}

// SendRedrive passes a request with its relatives to send, and repeats it without them for a leader of release 0.6.0 or
// earlier.
func SendRedrive[Reply any](req RedriveRequest, send func(RedriveRequest) (Reply, error)) (Reply, error) {
	req.Relatives = req.Seq != 0 || req.Filter != "" || req.Limit != 0
	reply, err := send(req)
	if req.Relatives && jsapi.IsCode(err, jsapi.CodeInvalidJSON) {
		req.Relatives = false
		return send(req)
	}
	return reply, err
}
