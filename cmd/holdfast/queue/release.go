package queue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// released is the result of a release.
type released struct {
	Released uint64 `json:"released"`
	HeldBy   uint64 `json:"held_by,omitempty"`
}

// Validate implements kong's interface.
func (r *releaseCmd) Validate() error {
	tenantWithoutKey := r.All && r.Tenant != ""
	if r.All == (r.Key != "") || tenantWithoutKey {
		return errors.New("give either --key, with --tenant if the job has one, or --all")
	}
	return nil
}

// Run ends the leases that removed jobs still have.
func (r *releaseCmd) Run(p *natsclient.Process) error {
	return run(p, &r.Client, func(ctx context.Context, c *client) error {
		if _, err := c.Queue(ctx, r.Name); err != nil {
			return err
		}
		reply, err := natsclient.Request[jsapi.ReleaseResponse](ctx, c.Client, c.Subject(jsapi.VerbStreamRelease, r.Name),
			jsapi.ReleaseRequest{Key: r.Key, Tenant: r.Tenant, All: r.All})
		switch {
		case err != nil:
			return err
		case r.All || reply.Released > 0:
		case reply.HeldBy != 0:
			return fmt.Errorf("job %d holds the key %q and is still stored; to give it up, first run: %s",
				reply.HeldBy, r.Key,
				c.CommandLine("holdfast", "queue", "cancel", r.Name, "--seq", strconv.FormatUint(reply.HeldBy, 10)))
		default:
			return fmt.Errorf("nothing holds the key %q; if its jobs have a tenant, check --tenant", r.Key)
		}
		return c.Print(released{reply.Released, reply.HeldBy}, func(w io.Writer) {
			line(w, "Ended %s of removed jobs.", count(reply.Released, "lease"))
			if reply.HeldBy != 0 {
				line(w, "Job %d has the key now.", reply.HeldBy)
			}
		})
	})
}
