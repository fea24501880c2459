package metaapi

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// errReservationsUnknown means that nothing was written, because a group's reservations could not be read.
var errReservationsUnknown = errors.New("cannot read the reserved bytes of all groups")

// catchUpTimeout bounds how long Admit holds up the directory's other edits.
const catchUpTimeout = time.Second

// Admit implements directory.Admission. Package quota explains the order of its steps.
func (s *Service) Admit(ctx context.Context, account string) (directory.Gate, error) { //nolint:ireturn // as required
	limits := s.cfg.Quota.Limits()
	bytes := limits.BoundsBytes(account)
	if !bytes && limits.Account(account) == jsapi.Unlimited() {
		return nil, nil //nolint:nilnil // no quotas
	}
	streams, pending := s.cfg.Dir.Load(account)
	tally := s.cfg.Quota.Tally(limits, account, streams, pending)
	if !bytes {
		return tally, nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	var err error
	if s.placed() {
		err = s.fetchReservations(ctx, tally)
	} else {
		err = s.catchUpLedger(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s", errReservationsUnknown, err.Error())
	}
	return tally, nil
}

// fetchReservations gives a tally the reservations that the leaders of all groups have applied.
func (s *Service) fetchReservations(ctx context.Context, tally *quota.Tally) error {
	groups := make(map[uint32][]record.StreamID)
	for _, group := range s.cfg.Dir.Occupied() {
		groups[group] = nil
	}
	var all []quota.Reservation
	err := s.askEach(ctx, queryReservations, groups, func(r *queryReply) { all = append(all, r.Reservations...) })
	tally.UseReservations(all)
	return err
}

// catchUpLedger brings the ledger to what the leaders of all groups have applied.
func (s *Service) catchUpLedger(ctx context.Context) error {
	groups := s.cfg.Layout().Groups
	errs := make([]error, len(groups))
	var reads sync.WaitGroup
	for i, group := range groups {
		reads.Go(func() { errs[i] = s.cfg.ReadIndex(ctx, group) })
	}
	reads.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return s.cfg.Quota.Sync()
}

// retryAdmission repeats a directory edit while a group is between leaders, until ctx ends.
func retryAdmission(ctx context.Context, edit func() error) error {
	for {
		err := edit()
		if !errors.Is(err, errReservationsUnknown) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(request.RetryEvery):
		}
	}
}
