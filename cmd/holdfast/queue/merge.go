package queue

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (c *client) configure(ctx context.Context, queue string, changes map[string]any) (jsapi.SuccessResponse, error) {
	return natsclient.Request[jsapi.SuccessResponse](ctx, c.Client, c.Subject(jsapi.VerbJobConfigure, queue), changes)
}

// merge has the server merge changes into a queue's settings, so that concurrent changes survive. It reports false if
// the whole configuration must be replaced instead, because of the setting or the user's permissions.
func (c *client) merge(ctx context.Context, queue string, changes map[string]any) (merged bool, err error) {
	err = c.IfPermitted(ctx, func(ctx context.Context) error {
		_, err := c.configure(ctx, queue, changes)
		merged = err == nil
		return err
	})
	if e, ok := errors.AsType[*jsapi.Error](err); ok &&
		(e.ErrCode == jsapi.CodeInvalidJSON || e.ErrCode == jsapi.CodeBadRequest) {
		return false, nil
	}
	return merged, err
}

// patch returns the fields and metadata keys that differ between two configurations.
func patch(from, to any) map[string]json.RawMessage {
	old, changed := flatten(from), flatten(to)
	for key := range old {
		if _, kept := changed[key]; !kept && strings.HasPrefix(key, "holdfast.") {
			changed[key] = nil
		}
	}
	maps.DeleteFunc(changed, func(key string, value json.RawMessage) bool {
		return bytes.Equal(value, old[key]) || strings.HasPrefix(key, "_nats.")
	})
	return changed
}

func flatten(cfg any) (fields map[string]json.RawMessage) {
	text, _ := json.Marshal(cfg) // a configuration encodes as an object
	_ = json.Unmarshal(text, &fields)
	_ = json.Unmarshal(bytes.Clone(fields["metadata"]), &fields) // it may have none
	delete(fields, "metadata")
	return fields
}
