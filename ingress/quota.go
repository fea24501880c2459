package ingress

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/quota"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Quotas are the JetStream limits of the accounts and of the server. Note that a byte limit of 0 allows nothing.
type Quotas = quota.Limits

// SetQuotas replaces Config.Quotas. Streams, consumers and messages that exceed the new limits are kept.
func (s *Server) SetQuotas(q *Quotas) { s.quota.SetLimits(q) }

func (s *Server) openQuotas() {
	s.quota = quota.NewLedger(s.cfg.Groups, func(group uint32) quota.Replica { return s.read(group) }, s.log)
	s.quota.SetLimits(s.cfg.Quotas)
	s.dir.SetAdmission(s.admit)
	s.scope.Go(func() { s.quota.Run(s.scope.Ctx) })
}

// accountEnv is streamEnv with the limits that apply to an account's streams.
func (s *Server) accountEnv(account string, group uint32) *jsapi.StreamEnv {
	env := s.quota.Limits().StreamEnv(account)
	env.MaxVoters, env.CheckSubject = s.streamEnv(group).MaxVoters, s.cfg.CheckSubject
	return env
}

// createEnv is accountEnv for a create. The rules on max_bytes are left to admit, which applies them in JetStream's
// order.
func (s *Server) createEnv(account string, group uint32) *jsapi.StreamEnv {
	env := s.streamEnv(group)
	env.MaxDuplicates = s.quota.Limits().StreamEnv(account).MaxDuplicates
	return env
}

// errReservationsUnknown means that nothing was written, because a group's reservations could not be read.
var errReservationsUnknown = errors.New("cannot read the reserved bytes of all groups")

// catchUpTimeout bounds how long admit holds up the directory's other edits.
const catchUpTimeout = time.Second

// admit implements directory.Admission. Package quota explains the order of its steps.
func (s *Server) admit(ctx context.Context, account string) (directory.Gate, error) { //nolint:ireturn // as required
	limits := s.quota.Limits()
	bytes := limits.BoundsBytes(account)
	if !bytes && limits.Account(account) == jsapi.Unlimited() {
		return nil, nil //nolint:nilnil // no quotas
	}
	streams, pending := s.dir.Load(account)
	if bytes {
		if err := s.catchUpLedger(ctx); err != nil {
			return nil, fmt.Errorf("%w: %s", errReservationsUnknown, err.Error())
		}
	}
	return s.quota.Tally(limits, account, streams, pending), nil
}

// catchUpLedger brings the ledger to what the leaders of all groups have applied.
func (s *Server) catchUpLedger(ctx context.Context) error {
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
	return s.quota.Sync()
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

// meter reports the planned size of a stream to the ledger, for changes other than publishes.
func (st *stream) meter(s *plan.Stream) {
	m := st.e.srv.quota.Meter(&st.Row)
	switch {
	case !m.On():
	case st.Gone || s == nil:
		m.Set(0)
	default:
		m.Set(s.State().Bytes)
	}
}
