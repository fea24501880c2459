package api

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const notSupported = " is not supported by this version of Holdfast"

// unsupportedCall returns an error that names the verb if Holdfast does not implement it, and otherwise nil.
func unsupportedCall(v jsapi.Verb) *jsapi.Error {
	switch v {
	case jsapi.VerbStreamPeerRemove, jsapi.VerbStreamPeerEvacuate, jsapi.VerbConsumerPeerRemove,
		jsapi.VerbConsumerPeerEvacuate, jsapi.VerbStreamCancelMove:
		return jsapi.WithText(jsapi.CodeClusterRequired, v.String()+notSupported+
			": Holdfast chooses the nodes that store a stream; use \"holdfast cluster remove\" to remove a node")
	default:
		return nil
	}
}

// unknownCall returns the error for an API subject that has no known verb. subject is the part after the API prefix.
func unknownCall(subject string) *jsapi.Error {
	text := fmt.Sprintf("the JetStream API call %.200q", subject) + notSupported
	if jsapi.SubjectMatches("META.>", subject) || jsapi.SubjectMatches("SERVER.>", subject) {
		return jsapi.WithText(jsapi.CodeBadRequest, text+"; use \"holdfast cluster\" to manage nodes and leaders")
	}
	return jsapi.WithText(jsapi.CodeBadRequest, text)
}
