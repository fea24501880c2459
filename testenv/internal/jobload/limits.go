package jobload

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// The jobs on fetchSubject belong to the service, and have a limit per site.
	fetchSubject = "jobload.fetch"
	serviceName  = "fetchers"

	sites, siteCap = 12, 2
	// slowSite also has a rate, per second.
	slowSite            = "slow"
	slowRate, slowBurst = 20, 5
)

// startLimits creates the service and the limit, and starts the service's workers.
func (l *Load) startLimits(setup, workCtx context.Context, clients []*client, seed uint64) error {
	limit := fmt.Appendf(nil, `{"limits":{"sites":{"tasks":["fetch"],"by":"site","max_running":%d,`+
		`"values":{%q:{"rate":"%d/s","burst":%d}}}}}`, siteCap, slowSite, slowRate, slowBurst)
	for i, other := range clients {
		c := &client{js: other.js, queue: other.queue}
		err := retry(setup, func(ctx context.Context) (err error) {
			cfg := consumerConfig(serviceName)
			cfg.FilterSubject, cfg.Metadata["holdfast.service"] = fetchSubject, "true"
			c.consumer, err = c.queue.CreateConsumer(ctx, cfg)
			if err != nil {
				return err
			}
			reply, err := c.js.Conn().RequestWithContext(ctx, "$JS.API.JOB.CONFIGURE."+queueName, limit)
			if err == nil && !strings.Contains(string(reply.Data), `"success":true`) {
				err = fmt.Errorf("the reply is %s", reply.Data)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("creating the limit: %w", err)
		}
		for n := range workers / len(clients) {
			rng := rand.New(rand.NewPCG(seed+1, uint64(i*workers+n)))
			l.workers.Go(func() { l.work(workCtx, c, rng, l.handle) })
		}
	}
	return nil
}

func consumerConfig(name string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable: name, AckWait: ackWait, MaxDeliver: maxDeliver,
		Metadata: map[string]string{
			"holdfast.retry_base": retryBase.String(), "holdfast.tenant_max_running": strconv.Itoa(tenantCap),
		},
	}
}

// sendToSite makes a job one of the service. Consumer sequences order only the jobs of one consumer, so it gets another key.
func sendToSite(j *job, m *nats.Msg, rng *rand.Rand) {
	m.Subject, j.site = fetchSubject, "s"+strconv.Itoa(min(rng.IntN(sites), rng.IntN(sites)))
	if rng.IntN(20) == 0 {
		j.site = slowSite
	}
	m.Header.Set("Holdfast-Labels", fmt.Sprintf(`{"site":%q}`, j.site))
	if j.key != "" {
		j.key += ".fetch"
		m.Header.Set("Holdfast-Key", j.key)
	}
}

// consumer returns the name of the consumer that delivers a job.
func (j *job) consumer() string {
	if j.site != "" {
		return serviceName
	}
	return consumerName
}

// checkSite checks the deliveries of one site, which are in the order of their consumer sequences.
func (r *Result) checkSite(site string, runs []*delivery) {
	r.Limited += len(runs)
	n, at := mostRunning(runs)
	r.MostPerSite = max(r.MostPerSite, n)
	if n > siteCap {
		r.add("overlapping", "site %s had %d leases at %v", site, n, at)
	}
	if site == slowSite {
		r.checkRate(runs)
	}
}

// checkRate uses that a lease is made after any earlier one was asked for, and before any later one arrives.
func (r *Result) checkRate(runs []*delivery) {
	var earliest time.Duration
	for i, first := range runs {
		earliest = max(earliest, first.asked)
		latest := time.Duration(math.MaxInt64)
		for before, d := range slices.Backward(runs[i:min(i+10*slowRate, len(runs))]) {
			latest = min(latest, d.arrived)
			if time.Duration(before+1-slowBurst)*time.Second/slowRate > latest-earliest+clockSlack {
				r.add("hurried", "site %s got %d deliveries from %v to %v", slowSite, before+1, earliest, latest)
				break
			}
		}
	}
}
