package queue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

type releaseCmd struct {
	Name   string      `arg:"" help:"Name of the queue."`
	Key    string      `once:"" placeholder:"KEY" help:"The job's Holdfast-Key, or its subject if that is the key."`
	Tenant string      `once:"" placeholder:"NAME" help:"The tenant of that key, if it has one."`
	All    bool        `help:"End the leases of all removed jobs, as after a purge."`
	Client clientFlags `embed:""`
}

// released is the result of a release.
type released struct {
	Released uint64 `json:"released"`
	HeldBy   uint64 `json:"held_by,omitempty"`
}

// Validate implements kong's interface.
func (r *releaseCmd) Validate() error {
	if r.All == (r.Key != "") || r.All && r.Tenant != "" {
		return errors.New("give either --key, with --tenant if the job has one, or --all")
	}
	return nil
}

// Run ends the leases that removed jobs still have.
func (r *releaseCmd) Run(p *Process) error {
	return p.run(&r.Client, func(ctx context.Context, c *client) error {
		if _, err := c.queue(ctx, r.Name); err != nil {
			return err
		}
		reply, err := request[jsapi.ReleaseResponse](ctx, c, c.subject(jsapi.VerbStreamRelease, r.Name),
			jsapi.ReleaseRequest{Key: r.Key, Tenant: r.Tenant, All: r.All})
		switch {
		case err != nil:
			return err
		case r.All || reply.Released > 0:
		case reply.HeldBy != 0:
			return fmt.Errorf("job %d holds the key %q and is still stored; to give it up, first run: %s",
				reply.HeldBy, r.Key,
				c.commandLine("holdfast", "queue", "cancel", r.Name, "--seq", strconv.FormatUint(reply.HeldBy, 10)))
		default:
			return fmt.Errorf("nothing holds the key %q; if its jobs have a tenant, check --tenant", r.Key)
		}
		return c.print(released{reply.Released, reply.HeldBy}, func(w io.Writer) {
			line(w, "Ended %s of removed jobs.", count(reply.Released, "lease"))
			if reply.HeldBy != 0 {
				line(w, "Job %d has the key now.", reply.HeldBy)
			}
		})
	})
}
