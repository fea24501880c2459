package limit

import (
	"context"
	"errors"
	"io"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

func run(
	p *natsclient.Process,
	flags *natsclient.ClientFlags,
	queue string,
	command func(context.Context, *natsclient.Client) error,
) error {
	return p.Run("holdfast limit", flags, func(ctx context.Context, c *natsclient.Client) error {
		if _, err := c.Queue(ctx, queue); err != nil {
			return err
		}
		c.WaitForLeaders()
		return command(ctx, c)
	})
}

func warn(c *natsclient.Client, warnings []string) {
	for _, warning := range warnings {
		natsclient.Line(c.Stderr, "Warning: %s", warning)
	}
}

// change merges a patch into the limit or the value, and shows the result with its load, which reveals a mistyped value.
func (r *ref) change(p *natsclient.Process, patch map[string]any) error {
	return run(p, &r.Client, r.Queue, func(ctx context.Context, c *natsclient.Client) error {
		warnings, err := c.Jobs.ConfigureLimit(ctx, r.Queue, string(r.Name), r.Value, patch)
		if err != nil {
			return err
		}
		warn(c, warnings)
		list, err := c.Jobs.ListLimits(ctx, r.Queue, string(r.Name), r.Value, 1)
		if err != nil {
			return err
		}
		warn(c, c.LimitWarnings(ctx, r.Queue, list.Limits))
		if r.Value == nil {
			list.Values, list.Partial = nil, false
		}
		return c.Print(list, func(w io.Writer) { describe(w, list) })
	})
}

func (e *editCmd) patch() map[string]any {
	patch := map[string]any{}
	if len(e.Task) > 0 {
		patch["tasks"] = e.Task
	}
	if e.By != nil {
		patch["by"] = *e.By
	}
	for key, n := range map[string]natsclient.Number{"max_running": e.MaxRunning, "burst": e.Burst} {
		if n.Given {
			patch[key] = n.Value
		}
	}
	if e.Rate == natsclient.Inherited {
		patch["rate"] = nil
	} else if e.Rate != "" {
		patch["rate"] = string(e.Rate)
	}
	return patch
}

// Validate is called by the parser.
func (e *editCmd) Validate() error {
	switch {
	case e.Ref.Name == "": // the parser reports the missing argument
	case len(e.patch()) == 0:
		return errors.New("give --task, --by, --max-running, --rate or --burst")
	case e.Burst.Value < 0:
		return errors.New("--burst cannot be unlimited; give a number, or default")
	case e.Ref.Value != nil && (len(e.Task) > 0 || e.By != nil):
		return errors.New("--task and --by cover the whole limit; set them without a value")
	}
	return nil
}

// Run changes the settings that the flags name.
func (e *editCmd) Run(p *natsclient.Process) error { return e.Ref.change(p, e.patch()) }

// Run pauses a limit or a value.
func (k *pauseCmd) Run(p *natsclient.Process) error {
	return k.Ref.change(p, map[string]any{"paused": true})
}

// Run resumes a limit or a value.
func (k *resumeCmd) Run(p *natsclient.Process) error {
	return k.Ref.change(p, map[string]any{"paused": false})
}

// Run removes a limit, or the settings of a value. It prints what the limit was, so that a mistake can be undone.
func (k *rmCmd) Run(p *natsclient.Process) error {
	r := &k.Ref
	if r.Value != nil {
		return r.change(p, nil)
	}
	return run(p, &r.Client, r.Queue, func(ctx context.Context, c *natsclient.Client) error {
		list, err := c.Jobs.ListLimits(ctx, r.Queue, string(r.Name), nil, 1)
		if err != nil {
			return err
		}
		if _, err := c.Jobs.ConfigureLimit(ctx, r.Queue, string(r.Name), nil, nil); err != nil {
			return err
		}
		list.Values, list.Partial = nil, false
		return c.Print(list, func(w io.Writer) {
			natsclient.Line(w, "Removed this limit of %s, with the settings of its values:", r.Queue)
			describe(w, list)
		})
	})
}
