package console

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// listSchedules returns a page of the schedules, by tenant and name. Each change gives a schedule a new sequence, so that
// is no order. The search's from is the number of schedules before the page.
func (a *api) listSchedules(ctx context.Context, s *search) (any, error) {
	client, request := a.client(s.Account), s.conditions()
	request.ID, request.From = "", 0
	var withText []uint64
	var err error
	if s.text != "" {
		withText, err = client.SearchAll(ctx, s.Stream, jsapi.JobSearchRequest{JobListRequest: request, Text: s.text})
		if err != nil {
			return nil, err
		}
	}
	start := int(min(s.from, math.MaxInt32))
	end := start + pageMessages
	var first []*jsapi.JobInfo // in order, and one more than the page needs
	err = client.ScanJobs(ctx, s.Stream, request, func(info *jsapi.JobInfo) bool {
		if _, hasText := slices.BinarySearch(withText, info.Seq); hasText || s.matchesSchedule(info) {
			at, _ := slices.BinarySearchFunc(first, info, compareSchedules)
			first = slices.Insert(first, at, new(*info))
			first = first[:min(len(first), end+1)]
		}
		return true
	})
	page := messagePage{Messages: []preview{}}
	for _, info := range first[min(start, len(first)):min(end, len(first))] {
		page.Messages = append(page.Messages, *newListedJob(info))
	}
	if len(first) > end {
		page.Next = uint64(end)
	}
	return page, err
}

func compareSchedules(a, b *jsapi.JobInfo) int {
	return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(cmp.Or(a.Name, a.Subject), cmp.Or(b.Name, b.Subject)),
		cmp.Compare(a.Seq, b.Seq))
}

// matchesSchedule reports whether the search's job is a part of a schedule's name, or its text is a part of the row.
func (s *search) matchesSchedule(info *jsapi.JobInfo) bool {
	shown := cmp.Or(info.Name, info.Subject)
	if s.text != "" {
		shown = strings.Join([]string{shown, info.Tenant, info.Pattern, info.TimeZone, info.Target, info.SkipReason}, "\n")
	}
	hasID := s.job != "" && slices.Contains([]string{info.ID, info.MsgID, strconv.FormatUint(info.Seq, 10)}, s.job)
	return hasID || strings.Contains(strings.ToLower(shown), strings.ToLower(s.job+s.text))
}

// changeSchedule runs, pauses, resumes or deletes a named schedule. A run returns its job as FirstSeq.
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
	actions := []jsapi.ScheduleAction{jsapi.ScheduleRun, jsapi.SchedulePause, jsapi.ScheduleResume, jsapi.ScheduleDelete}
	if !slices.Contains(actions, act.Action) {
		return nil, fail(http.StatusBadRequest,
			"the action on a schedule is run, pause, resume or delete, not %.32q", act.Action)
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
	done := outcome{FirstSeq: reply.Seq}
	if reply.Changed {
		done.Changed = 1
	}
	return done, err
}
