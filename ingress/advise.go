package ingress

import (
	"encoding/json"
	"reflect"
	"time"

	"go.uber.org/zap"
)

// Advise publishes an advisory in the account, if anybody may listen. v points to an advisory of package jsapi;
// Advise sets its Domain.
func (a *account) Advise(subject string, v any) {
	if !a.link.Interest(subject, time.Time{}) {
		return
	}
	if domain := a.srv.cfg.Domain; domain != "" {
		if field := reflect.Indirect(reflect.ValueOf(v)).FieldByName("Domain"); field.CanSet() {
			field.SetString(domain)
		}
	}
	b, err := json.Marshal(v)
	if err != nil {
		a.srv.log.Error("cannot encode an advisory; dropping it", zap.Error(err))
		return
	}
	a.Send(subject, nil, b)
}
