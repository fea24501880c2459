package publish

import (
	"bytes"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// fastBatchSuffix ends the reply subject of a message in a fast batch.
const fastBatchSuffix = ".$FI"

// inFastBatch reports whether the message belongs to a fast batch, which must not be stored as an ordinary one. Behind a
// service import, the reply subject is in Nats-Request-Info.
func (o *Op) inFastBatch() bool {
	if !o.h.RequestInfo {
		return strings.HasSuffix(o.reply, fastBatchSuffix)
	}
	info, _ := jsapi.HeaderGet(o.header, jsapi.HdrRequestInfo)
	return strings.HasSuffix(o.reply, fastBatchSuffix) || bytes.Contains(info, []byte(fastBatchSuffix+`"`))
}
