package queue

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// liftState is a consumer after the hold of one tenant was lifted.
type liftState struct {
	Consumer string `json:"consumer"`
	Lifted   bool   `json:"lifted"`
	// Stopped is true if a pause or a hold of the whole consumer still keeps the tenant's jobs from running.
	Stopped bool `json:"stopped"`
}

type liftResponse struct {
	jsapi.Response
	Lifted bool `json:"lifted"`
}

// liftHold ends the hold of a tenant in the named consumers, or in all.
func (c *client) liftHold(ctx context.Context, queue string, names []string, tenant string) error {
	if _, err := c.Queue(ctx, queue); err != nil {
		return err
	}
	consumers, err := c.namedConsumers(ctx, queue, names)
	if err != nil {
		return err
	}
	var states []liftState
	for _, consumer := range consumers {
		reply, err := natsclient.Request[liftResponse](ctx, c.Client, c.Subject(jsapi.VerbJobConfigure, queue),
			map[string]string{"service": consumer.Name, "lift_hold": tenant})
		if err != nil {
			return fmt.Errorf("consumer %q: %w; it is safe to repeat the command", consumer.Name, err)
		}
		stopped := consumer.Paused || !orZero(consumer.Holds).Until.IsZero()
		states = append(states, liftState{consumer.Name, reply.Lifted, stopped})
	}
	return c.Print(states, func(w io.Writer) {
		for _, s := range states {
			if s.Lifted {
				line(w, "Consumer %s of %s no longer holds %s.", s.Consumer, queue, describeTenant(tenant))
			} else {
				line(w, "Consumer %s of %s has no hold on %s.", s.Consumer, queue, describeTenant(tenant))
			}
			if s.Stopped {
				line(w, "The whole consumer is still paused or held. To resume it, leave out --tenant.")
			}
		}
	})
}

func describeTenant(tenant string) string {
	if tenant == "" {
		return "the jobs without a tenant"
	}
	return fmt.Sprintf("tenant %q", tenant)
}

func describeHolds(w io.Writer, info *jsapi.ConsumerInfo) {
	holds := info.Holds
	if holds == nil {
		return
	}
	left := func(until time.Time) string { return natsclient.RoughDuration(max(until.Sub(info.TimeStamp), 0)) }
	line(w, "Held\tat the request of workers; \"holdfast queue resume %s\" lifts all holds, or one with --tenant",
		info.Stream)
	if !holds.Until.IsZero() {
		line(w, "\tall jobs for %s", left(holds.Until))
	}
	for _, hold := range holds.Tenants {
		line(w, "\t%s for %s", describeTenant(hold.Tenant), left(hold.Until))
	}
	if unlisted := holds.TenantCount - len(holds.Tenants); unlisted > 0 {
		line(w, "\t%s", count(uint64(unlisted), "more tenant"))
	}
}
