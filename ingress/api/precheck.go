package api

import "github.com/holdfast-mq/holdfast/ingress/jsapi"

// Precheck validates a request before any stream is looked up: its verb, its required API level and its body. The checks
// run in JetStream's order, which differs between verbs. Creates, updates and direct gets have checks of their own.
func Precheck(c *Call) *jsapi.Error {
	if e := unsupportedCall(c.Req.Verb); e != nil {
		return e
	}
	switch c.Req.Verb {
	case jsapi.VerbUnknown:
		return unknownCall(c.Req.Rest)
	case jsapi.VerbStreamCreate, jsapi.VerbStreamUpdate, jsapi.VerbConsumerCreate, jsapi.VerbConsumerDurableCreate,
		jsapi.VerbDirectGet:
		return nil
	case jsapi.VerbConsumerInfo:
		return firstError(c.Empty, c.CheckLevel)
	case jsapi.VerbConsumerPause:
		return firstError(func() *jsapi.Error { return jsapi.DecodeOptional(c.Body, new(jsapi.PauseRequest)) }, c.CheckLevel)
	case jsapi.VerbStreamLeaderStepdown, jsapi.VerbConsumerLeaderStepdown:
		return jsapi.NewError(jsapi.CodeClusterRequired)
	default:
		return firstError(c.CheckLevel, c.checkBody)
	}
}

// firstError runs the checks in order, and returns the first error.
func firstError(checks ...func() *jsapi.Error) *jsapi.Error {
	for _, check := range checks {
		if e := check(); e != nil {
			return e
		}
	}
	return nil
}

// checkBody validates the body of a request, as its verb requires.
func (c *Call) checkBody() *jsapi.Error {
	switch c.Req.Verb {
	case jsapi.VerbStreamDelete, jsapi.VerbConsumerDelete:
		return c.Empty()
	case jsapi.VerbStreamNames, jsapi.VerbStreamList:
		return jsapi.DecodeOptional(c.Body, new(jsapi.StreamListRequest))
	case jsapi.VerbConsumerNames, jsapi.VerbConsumerList:
		return jsapi.DecodeOptional(c.Body, new(jsapi.PagedRequest))
	case jsapi.VerbStreamInfo:
		return jsapi.DecodeOptional(c.Body, new(jsapi.StreamInfoRequest))
	case jsapi.VerbStreamPurge:
		var req jsapi.PurgeRequest
		if e := jsapi.DecodeOptional(c.Body, &req); e != nil {
			return e
		}
		if req.Sequence > 0 && req.Keep > 0 {
			return jsapi.NewError(jsapi.CodeBadRequest)
		}
		return nil
	case jsapi.VerbStreamMsgGet:
		var req jsapi.MsgGetRequest
		if e := c.decodeRequired(&req); e != nil {
			return e
		}
		if !isValidGet(&req) {
			return jsapi.NewError(jsapi.CodeBadRequest)
		}
		return nil
	case jsapi.VerbStreamMsgDelete:
		return c.decodeRequired(new(jsapi.MsgDeleteRequest))
	case jsapi.VerbStreamSnapshot, jsapi.VerbStreamRestore:
		if jsapi.IsEmptyRequest(c.Body) {
			return jsapi.NewError(jsapi.CodeBadRequest)
		}
		return nil
	default:
		return nil
	}
}

// decodeRequired decodes the body into v, and rejects an empty one.
func (c *Call) decodeRequired(v any) *jsapi.Error {
	if jsapi.IsEmptyRequest(c.Body) {
		return jsapi.NewError(jsapi.CodeBadRequest)
	}
	return jsapi.DecodeStrict(c.Body, v)
}

// Level is the JetStream API level that the server reports. It is the highest that requests can express, so clients offer
// every supported feature. A request for an unsupported feature then gets an error that names the feature.
const Level = jsapi.MaxAPILevel

// Empty returns error 10038 if the request has a body.
func (c *Call) Empty() *jsapi.Error {
	if jsapi.IsEmptyRequest(c.Body) {
		return nil
	}
	return jsapi.NewError(jsapi.CodeNotEmptyRequest)
}

// CheckLevel returns error 10185 if the request's Nats-Required-Api-Level is invalid or above Level.
func (c *Call) CheckLevel() *jsapi.Error {
	v, _ := jsapi.HeaderGet(c.Header, jsapi.HdrRequiredLevel)
	if jsapi.APILevelSupported(v, Level) {
		return nil
	}
	return jsapi.NewError(jsapi.CodeRequiredAPILevel)
}
