package ingress

import (
	"encoding/json"
	"time"

	"go.uber.org/zap"
)

// Advise publishes an advisory in the account, if anybody may listen.
func (a *account) Advise(subject string, v any) {
	if !a.link.Interest(subject, time.Time{}) {
		return
	}
	b, err := json.Marshal(v)
	if err != nil {
		a.srv.log.Error("encoding an advisory", zap.Error(err))
		return
	}
	a.Send(subject, nil, b)
}
