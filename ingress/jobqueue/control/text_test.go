package control

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAnErrorIsFoundAsAListShowsIt(t *testing.T) {
	t.Parallel()
	script := "exit status 1: Traceback (most recent call last):\n  File \"a.py\"\nKeyError: 'id'"
	for text, e := range map[string]jsapi.JobError{
		"Failed: RuntimeError: HTTP 503":        {Reason: jsapi.JobReasonNak, Text: "RuntimeError: HTTP 503\n  at a"},
		"nak: smtp timeout":                     {Reason: jsapi.JobReasonNak, Text: "smtp  timeout"},
		"Timed out":                             {Reason: jsapi.JobReasonTimeout},
		"lease expired":                         {Reason: jsapi.JobReasonAckWait, Text: "worker a was lost"},
		"Terminated by its worker: no rooms":    {Reason: jsapi.JobReasonTerm, Text: "no rooms"},
		"Failed: exit status 1: KeyError: 'id'": {Reason: jsapi.JobReasonNak, Text: script},
		"Earlier error: busy":                   {Reason: jsapi.JobReasonNak, Text: "busy"},
	} {
		finder, _ := newTextFinder(text)
		dead := &jsapi.JobInfo{State: jsapi.JobDead, Errors: []jsapi.JobError{e}}
		if !finder.inJob(nil, dead.Errors) || finder.placeIn(nil, dead) != jsapi.InCurrentError {
			t.Errorf("%q does not find %+v", text, e)
		}
		if finder.inError(jsapi.JobError{Reason: jsapi.JobReasonNak, Text: "another cause"}) {
			t.Errorf("%q finds another error", text)
		}
	}
}
