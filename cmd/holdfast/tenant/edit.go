package tenant

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (r *ref) run(p *natsclient.Process, command func(context.Context, *natsclient.Client) error) error {
	return run(p, &r.Client, r.Queue, command)
}

func run(
	p *natsclient.Process,
	flags *natsclient.ClientFlags,
	queue string,
	command func(context.Context, *natsclient.Client) error,
) error {
	return p.Run("holdfast tenant", flags, func(ctx context.Context, c *natsclient.Client) error {
		if _, err := c.Queue(ctx, queue); err != nil {
			return err
		}
		c.WaitForLeaders()
		return command(ctx, c)
	})
}

func (r *ref) configure(ctx context.Context, c *natsclient.Client, service string, patch map[string]any) error {
	warnings, err := c.Jobs.ConfigureTenant(ctx, r.Queue, string(r.Tenant), service, patch)
	for _, warning := range warnings {
		natsclient.Line(c.Stderr, "Warning: %s", warning)
	}
	return err
}

// checkNewName rejects a name with an invisible character, unless that tenant has jobs or settings already.
func (r *ref) checkNewName(ctx context.Context, c *natsclient.Client) error {
	invisible := natsclient.CheckVisible(string(r.Tenant))
	if invisible == nil {
		return nil
	}
	info, _, err := r.read(ctx, c)
	if err != nil {
		return err
	}
	hasSettings := !reflect.DeepEqual(info.TenantSettings, jsapi.TenantSettings{Tenant: info.Tenant})
	if hasSettings || info.Running+info.Queued > 0 {
		return nil
	}
	return invisible
}

// patch returns nil if no setting is given.
func (e *editCmd) patch() (patch map[string]any) {
	patch = map[string]any{}
	for key, n := range map[string]natsclient.Number{
		"max_running": e.MaxRunning, "burst": e.Burst, "weight": e.Weight, "max_jobs": e.MaxJobs,
	} {
		if n.Given {
			patch[key] = n.Value
		}
	}
	if e.Rate == natsclient.Inherited {
		patch["rate"] = nil
	} else if e.Rate != "" {
		patch["rate"] = string(e.Rate)
	}
	if len(patch) == 0 {
		return nil
	}
	return patch
}

// Validate is called by the parser.
func (e *editCmd) Validate() error {
	switch empty := e.patch() == nil; {
	case e.Ref.Tenant == "": // the parser reports the missing argument
	case e.Reset && !empty:
		return errors.New("--reset removes the settings, so it takes no others")
	case empty && !e.Reset:
		return errors.New("give --max-running, --rate, --burst, --weight, --max-jobs or --reset")
	case e.Burst.Value < 0 || e.Weight.Value < 0:
		return errors.New("--burst and --weight cannot be unlimited; give a number, or default")
	case e.Service != "" && (e.Weight.Given || e.MaxJobs.Given):
		return errors.New("--weight and --max-jobs cover the whole queue; set them without --service")
	}
	return nil
}

// Run changes the settings that the flags name, and shows the tenant.
func (e *editCmd) Run(p *natsclient.Process) error {
	return e.Ref.run(p, func(ctx context.Context, c *natsclient.Client) error {
		err := e.Ref.checkNewName(ctx, c)
		if err != nil {
			return err
		}
		if e.Reset && e.Service == "" {
			err = e.Ref.resetLimits(ctx, c)
		} else {
			err = e.Ref.configure(ctx, c, string(e.Service), e.patch())
		}
		if err != nil {
			return err
		}
		return e.Ref.show(ctx, c)
	})
}

// resetLimits keeps a pause, because a customer who has not paid must not start running when the subscription ends.
func (r *ref) resetLimits(ctx context.Context, c *natsclient.Client) error {
	return r.configure(ctx, c, "",
		map[string]any{"max_running": nil, "rate": nil, "burst": nil, "weight": nil, "max_jobs": nil, "services": nil})
}

// Run pauses a tenant.
func (k *pauseCmd) Run(p *natsclient.Process) error {
	return k.Ref.setPause(p, map[string]any{"paused": true}, "is paused until it is resumed")
}

// Run resumes a tenant.
func (k *resumeCmd) Run(p *natsclient.Process) error {
	return k.Ref.setPause(p, map[string]any{"paused": false}, "is not paused")
}

// setPause also prints the tenant's load, which reveals a mistyped name.
func (r *ref) setPause(p *natsclient.Process, patch map[string]any, state string) error {
	return r.run(p, func(ctx context.Context, c *natsclient.Client) error {
		if err := r.checkNewName(ctx, c); err != nil {
			return err
		}
		if err := r.configure(ctx, c, "", patch); err != nil {
			return err
		}
		info, _, err := r.read(ctx, c)
		if err != nil {
			return err
		}
		return c.Print(info, func(w io.Writer) {
			natsclient.Line(w, "Tenant %q of %s %s. It has %s.", info.Tenant, r.Queue, state, describeLoad(info))
			if !info.HeldUntil.IsZero() {
				natsclient.Line(w, "A worker has put the tenant on hold %s", r.describeHold(c, info))
			}
		})
	})
}

func describeLoad(info *jsapi.TenantInfo) string {
	blocked := ""
	if info.Blocked > 0 {
		blocked = fmt.Sprintf(", and %d blocked by their keys", info.Blocked)
	}
	return fmt.Sprintf("%d running and %d queued jobs%s", info.Running, info.Queued, blocked)
}
