package metaapi

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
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
	if bytes {
		if err := s.catchUpLedger(ctx); err != nil {
			return nil, fmt.Errorf("%w: %s", errReservationsUnknown, err.Error())
		}
	}
	return s.cfg.Quota.Tally(limits, account, streams, pending), nil
}

// catchUpLedger brings the ledger to what the leaders of all groups have applied.
func (s *Service) catchUpLedger(ctx context.Context) error {
	if s.cfg.ReadIndex != nil {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		defer cancel()
		errs := make([]error, s.cfg.Groups)
		var reads sync.WaitGroup
		for i := range s.cfg.Groups {
			reads.Go(func() { errs[i] = s.cfg.ReadIndex(ctx, i+1) })
		}
		reads.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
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
