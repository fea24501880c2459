package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Validate checks the name.
func (s *serviceArgs) Validate() error { return natsclient.CheckName("service", s.Service) }

// Validate is called by the parser.
func (a *serviceAddCmd) Validate() error { return natsclient.CheckVisible(a.Args.Service) }

// Run creates a service, or adds tasks to one.
func (a *serviceAddCmd) Run(p *natsclient.Process) error {
	return run(p, &a.Client, func(ctx context.Context, c *client) error {
		queue := a.Args.Queue
		if _, err := c.Queue(ctx, queue); err != nil { // the request would create it
			return err
		}
		subject := c.Subject(jsapi.VerbJobDeclare, queue)
		request := jsapi.DeclareRequest{Service: a.Args.Service, Tasks: a.Tasks, Assign: true}
		reply, err := natsclient.Request[jsapi.DeclareResponse](ctx, c.Client, subject, request)
		if jsapi.IsCode(err, jsapi.CodeInvalidJSON) { // a leader of the previous release, during an upgrade
			request.Assign = false
			reply, err = natsclient.Request[jsapi.DeclareResponse](ctx, c.Client, subject, request)
		}
		if err != nil {
			return err
		}
		info, err := c.consumer(ctx, queue, reply.Consumer)
		if err != nil {
			return err
		}
		return c.Print(info, func(w io.Writer) {
			line(w, "Consumer %s of %s takes the jobs on %s.", info.Name, queue,
				cmp.Or(strings.Join(info.Config.Filters(), ", "), "all subjects that no service has claimed"))
			if info.Config.IsService() && !info.Config.HasAssignedTasks() {
				line(w, "Its workers add their other tasks, until you repeat this command after the cluster's upgrade.")
			}
		})
	})
}

func (c *client) consumer(ctx context.Context, queue, name string) (*jsapi.ConsumerInfo, error) {
	return natsclient.Request[*jsapi.ConsumerInfo](ctx, c.Client, c.Subject(jsapi.VerbConsumerInfo, queue, name), nil)
}

// Run takes tasks from a service, or deletes its consumer once it runs no job.
func (r *serviceRmCmd) Run(p *natsclient.Process) error {
	return run(p, &r.Client, func(ctx context.Context, c *client) error {
		queue, name := r.Args.Queue, r.Args.Service
		if _, err := c.Queue(ctx, queue); err != nil {
			return err
		}
		found, err := c.namedConsumers(ctx, queue, []string{name})
		if err != nil {
			return err
		}
		if len(found[0].Config.Filters()) == 0 {
			return fmt.Errorf("%q is no service, but the consumer of all other tasks of %s", name, queue)
		}
		if len(r.Tasks) > 0 {
			return r.releaseTasks(ctx, c)
		}
		if !r.Force {
			if err := c.drain(ctx, found[0]); err != nil {
				return fmt.Errorf("waiting for the running jobs of %s: %w", name, err)
			}
		}
		reply, err := natsclient.Request[jsapi.SuccessResponse](ctx, c.Client,
			c.Subject(jsapi.VerbConsumerDelete, queue, name), nil)
		if err != nil {
			return err
		}
		return c.Print(reply, func(w io.Writer) {
			line(w, "Removed service %s. Its jobs stay in %s, for the default consumer or another service.", name, queue)
		})
	})
}

func (r *serviceRmCmd) releaseTasks(ctx context.Context, c *client) error {
	if r.Force {
		return errors.New("--force removes only a whole service; leave it out, or name no task")
	}
	reply, err := c.configure(ctx, r.Args.Queue, map[string]any{"service": r.Args.Service, "release": r.Tasks})
	if err != nil {
		return err
	}
	return c.Print(reply, func(w io.Writer) {
		line(w, "Service %s no longer takes %s. The jobs stay in %s, for the default consumer or another service.",
			r.Args.Service, strings.Join(r.Tasks, ", "), r.Args.Queue)
	})
}

// drain pauses a consumer and waits until it runs no job. It renews a short pause, so that an interrupted command does not
// leave the consumer paused.
func (c *client) drain(ctx context.Context, info *jsapi.ConsumerInfo) (err error) {
	const pause, pollEvery = time.Minute, 250 * time.Millisecond
	for announced := false; ; announced = true {
		if info.PauseRemaining < pause/2 {
			_, err = natsclient.Request[jsapi.PauseResponse](ctx, c.Client,
				c.Subject(jsapi.VerbConsumerPause, info.Stream, info.Name),
				jsapi.PauseRequest{PauseUntil: info.TimeStamp.Add(pause)})
			if err != nil {
				return err
			}
		}
		info, err = c.consumer(ctx, info.Stream, info.Name)
		if err != nil || info.NumAckPending == 0 {
			return err
		}
		if !announced {
			line(c.Stderr, "Waiting for %s; --force does not wait.", count(uint64(info.NumAckPending), "running job"))
		}
		if !transport.Sleep(ctx, pollEvery) {
			return context.Cause(ctx)
		}
	}
}
