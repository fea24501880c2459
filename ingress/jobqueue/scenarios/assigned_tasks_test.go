package scenarios_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

func (n *node) assignTasks(service string, tasks ...string) {
	n.T.Helper()
	must[jsapi.DeclareResponse](n, "JOB.DECLARE.S", jsapi.DeclareRequest{Service: service, Tasks: tasks, Assign: true})
}

func (n *node) wantFilters(service string, want ...string) {
	n.T.Helper()
	if got := n.ConsumerInfo(service).Config.Filters(); !slices.Equal(got, want) {
		n.T.Fatalf("service %s takes %v, want %v", service, got, want)
	}
}

func TestWorkersAddNoTaskToAServiceWithAssignedTasks(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.assignTasks("mail", "email")
		n.declareService("video", "encode")
		n.FailOver()
		n.declareService("mail", "email", "push", "encode")
		n.wantFilters("mail", "s.email")
		push := n.PublishJob("s.push")
		n.wantJobIn(push.Seq, "W", jsapi.JobReady, 0)

		tasks := []string{"email", "push", "encode"}
		report := m{"service": "mail", "tasks": tasks, "code": m{"tasks": tasks}}
		warnings := must[declare.Response](n, "JOB.DECLARE.S", report).Warnings
		if len(warnings) != 1 || !strings.HasSuffix(warnings[0], "holdfast queue service add S mail push") {
			t.Errorf("without another worker, the warnings are %q", warnings)
		}
		n.WantJobs(push.Seq)
		if warnings := must[declare.Response](n, "JOB.DECLARE.S", report).Warnings; len(warnings) > 0 {
			t.Errorf("beside another worker, the warnings are %q", warnings)
		}

		n.assignTasks("mail", "push")
		n.wantFilters("mail", "s.email", "s.push")
		n.declareService("video", "encode", "thumb")
		n.assignTasks("video", "thumb")
		n.declareService("video", "encode", "thumb", "upscale")
		n.wantFilters("video", "s.encode", "s.thumb")
	})
}

func TestTasksAreAssignedOnlyFromTheirFeatureLevel(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{FeatureLevel: func() int { return 16 }}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.assignTasks("mail", "email")
		n.declareService("mail", "email", "push")
		n.wantFilters("mail", "s.email", "s.push")
	})
}
