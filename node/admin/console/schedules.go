package console

import (
	"context"
	"net/http"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// changeSchedule runs, pauses or resumes a named schedule. A run returns its job as FirstSeq.
func (a *api) changeSchedule(r *http.Request) (any, error) {
	var act struct {
		target
		Action jsapi.ScheduleAction `json:"action"`
		Name   string               `json:"name"`
		Tenant *string              `json:"tenant"`
	}
	if err := readAction(r, &act); err != nil {
		return nil, err
	}
	if act.Action != jsapi.ScheduleRun && act.Action != jsapi.SchedulePause && act.Action != jsapi.ScheduleResume {
		return nil, fail(http.StatusBadRequest, "the action on a schedule is run, pause or resume, not %.32q", act.Action)
	}
	ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
	defer cancel()
	var reply jsapi.ScheduleResponse
	client, subject := a.client(act.Account), jsapi.VerbJobSchedule.String()+"."+act.Stream
	req := jsapi.ScheduleRequest{Action: act.Action, Name: act.Name, Tenant: act.Tenant}
	err := client.Call(ctx, subject, req, &reply)
	if err == nil && act.Action == jsapi.ScheduleRun && !reply.Changed {
		err = fail(http.StatusConflict, "its job %d has not finished; wait for that job, or cancel it", reply.Seq)
	}
	a.logAction(r, string(act.Action)+"-schedule", act.target, err, zap.String("name", clip(act.Name)))
	return outcome{FirstSeq: reply.Seq}, err
}
