package jobclient

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A search of a history or dead-letter stream reports its position after at most this many messages, and about this many
// bytes.
const (
	searchRange      = 4096
	searchRangeBytes = 16 << 20
)

// Containing returns a client whose lists and scans have only the jobs with a text in their payloads or errors. The server
// compares them. Such a scan must have NewestFirst.
func (c Client) Containing(text string) Client {
	c.text = text
	return c
}

// SearchJobs returns one page of the sequences that a request selects.
func (c Client) SearchJobs(
	ctx context.Context, stream string, req jsapi.JobSearchRequest,
) (jsapi.JobSearchResponse, error) {
	return callStream[jsapi.JobSearchResponse](ctx, c, jsapi.VerbJobSearch, stream, req)
}

// SearchAll returns the sequences of all pages of a search.
func (c Client) SearchAll(ctx context.Context, stream string, req jsapi.JobSearchRequest) (seqs []uint64, _ error) {
	for {
		page, err := c.SearchJobs(ctx, stream, req)
		seqs = append(seqs, page.Seqs...)
		if err != nil || page.Next == 0 {
			return seqs, err
		}
		req.From, req.To = page.Next, page.To
	}
}

// ChangeJobs runs or cancels jobs that a search has found.
func (c Client) ChangeJobs(ctx context.Context, queue string, req jsapi.JobBulkRequest) (jsapi.JobBulkResponse, error) {
	return callStream[jsapi.JobBulkResponse](ctx, c, jsapi.VerbJobBulk, queue, req)
}

// listContaining is ListJobs for a client with a text.
func (c Client) listContaining(ctx context.Context, queue string, req jsapi.JobListRequest) (jsapi.JobListResponse, error) {
	search := jsapi.JobSearchRequest{JobListRequest: ForReading(req), Text: c.text}
	search.Data, search.Limit = false, cmp.Or(req.Limit, jsapi.DefaultJobListLimit)
	found, err := c.SearchJobs(ctx, queue, search)
	page := jsapi.JobListResponse{Next: found.Next}
	for _, seq := range found.Seqs {
		one, err := c.Containing("").ListJobs(ctx, queue, jsapi.JobListRequest{From: seq, Limit: 1, Data: req.Data})
		if err != nil {
			return page, err
		}
		if len(one.Jobs) == 1 && one.Jobs[0].Seq == seq { // otherwise it has just ended
			page.Jobs = append(page.Jobs, one.Jobs[0])
		}
	}
	return page, err
}

// visitMatches is visitRange for a client with a text. first is the oldest message of the range.
func (s *scanner) visitMatches(ctx context.Context, first *jsapi.StoredMsg, end uint64) (more bool, _ error) {
	name, state := s.Stream.Config.Name, &s.Stream.State
	if end-first.Sequence > min(searchRange, searchRangeBytes/(state.Bytes/max(state.Msgs, 1)+1)+1) {
		return s.visitHalves(ctx, first.Sequence, end)
	}
	seqs, err := s.client.SearchAll(ctx, name, jsapi.JobSearchRequest{
		JobListRequest: jsapi.JobListRequest{From: first.Sequence}, To: end - 1, Text: s.client.text,
	})
	if err != nil {
		return false, err
	}
	slices.Reverse(seqs)
	more, err = s.visitSequences(ctx, seqs)
	return more && (s.Passed == nil || s.Passed(first)), err
}

func (s *scanner) visitSequences(ctx context.Context, seqs []uint64) (more bool, _ error) {
	for _, seq := range seqs {
		m, err := s.client.GetMessage(ctx, s.Stream.Config.Name, seq)
		if err != nil || (m != nil && jsapi.SubjectMatches(cmp.Or(s.Filter, ">"), m.Subject) && !s.visit(m)) {
			return false, err
		}
	}
	return true, nil
}
