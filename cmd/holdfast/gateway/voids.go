package gateway

import (
	"context"
	"hash/maphash"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
)

// shownSteps has the steps that have emitted to a link's topics. The link gets the voids of only these steps, because
// a void has its step's name.
type shownSteps struct {
	seed   maphash.Seed
	hashes map[uint64]bool
	// The caller has the lines up to resumedAt from an earlier stream, so their steps may be missing here.
	resumedAt  uint64
	hasReread  bool
	hasLostOld bool // some of those lines are no longer stored
}

func newShownSteps(resumedAt uint64) *shownSteps {
	return &shownSteps{seed: maphash.MakeSeed(), hashes: map[uint64]bool{}, resumedAt: resumedAt}
}

func (s *shownSteps) addLines(lines []jobclient.OutputLine) {
	for i := range lines {
		if lines[i].Type == "" {
			s.hashes[maphash.String(s.seed, lines[i].Step)] = true
		}
	}
}

func (s *shownSteps) hides(line jobclient.OutputLine) bool {
	mayWithdrawLostLines := s.hasLostOld && line.From <= s.resumedAt
	return line.Type == jobclient.LineVoid && line.Step != "" && !mayWithdrawLostLines &&
		!s.hashes[maphash.String(s.seed, line.Step)]
}

// hideOtherSteps removes the voids of the steps that have emitted only to other topics.
func (f *follower) hideOtherSteps(ctx context.Context, page *jobclient.OutputPage) error {
	s := f.shown
	if page.Gap { // the caller discards its earlier lines
		s.resumedAt = 0
	}
	s.addLines(page.Lines)
	isUncertain := func(line jobclient.OutputLine) bool { return line.From <= s.resumedAt && s.hides(line) }
	if !s.hasReread && slices.ContainsFunc(page.Lines, isUncertain) {
		if err := f.rereadShownSteps(ctx); err != nil {
			return err
		}
	}
	page.Lines = slices.DeleteFunc(page.Lines, s.hides)
	return nil
}

func (f *follower) rereadShownSteps(ctx context.Context) error {
	request := jobclient.OutputRequest{Seq: f.next.Seq, Topics: f.next.Topics}
	for more := true; more; {
		var page jobclient.OutputPage
		if err := f.readInfo(ctx, 0, func(string) any { return request }, &page); err != nil {
			return err
		}
		f.shown.addLines(page.Lines)
		f.shown.hasLostOld = f.shown.hasLostOld || page.Gap
		request.After = page.Next
		more = page.More && page.Next < f.shown.resumedAt
	}
	f.shown.hasReread = true
	return nil
}
