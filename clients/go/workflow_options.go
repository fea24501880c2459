package holdfast

import (
	"cmp"
)

const (
	maxVersion      = 1_000_000
	childrenCancel  = "cancel"
	childrenKeep    = "keep"
	onUnreadRestart = "restart"
	onReplaceFinish = "finish"
	onReplaceCancel = "cancel"
)

// workflowOptions are the options that only [NewWorkflow] takes.
type workflowOptions struct {
	version                       int
	children, onUnread, onReplace string
}

type workflowOption struct {
	name string
	set  func(*workflowOptions)
}

func (o *workflowOption) apply(job *Request) {
	job.err = invalidf("%s is an option of NewWorkflow, not of a task or a single job", o.name)
}

// Version is an option of [NewWorkflow]: the version of its code, from 0 to 1,000,000. A job saves it with its first durable
// call, and finds it in [Job.Version] in all its runs. Code of a lower version does not run that job. [Task.Restart] takes
// the current version.
func Version(version int) Option {
	return &workflowOption{"Version", func(o *workflowOptions) { o.version = version }}
}

// Children is an option of [NewWorkflow]. With "cancel", the default, any end of a job cancels its unfinished descendants,
// and its failure task waits until they have stopped. With "keep", only its expiry and [Ref.Cancel] cancel them.
func Children(rule string) Option {
	// An empty rule becomes two quote marks, so that it fails validation instead of counting as unset.
	return &workflowOption{"Children", func(o *workflowOptions) { o.children = cmp.Or(rule, `""`) }}
}

// OnUnread is an option of [NewWorkflow]. With "restart", a job whose handler succeeds while it has unread messages starts
// again with its arguments. If that round receives none, the job becomes a dead letter. Without the option, a message that
// just misses the last [Receive] withdraws its timeout, and other unread messages become a dead letter of their own.
func OnUnread(rule string) Option {
	// An empty rule becomes two quote marks, so that it fails validation instead of counting as unset.
	return &workflowOption{"OnUnread", func(o *workflowOptions) { o.onUnread = cmp.Or(rule, `""`) }}
}

// OnReplace is an option of [NewWorkflow]: what a [Debounce] does to the older job. By default, a job that has saved a step
// continues beside the new one. If it restarts or waits without a deadline, it is cancelled, and its failure task runs.
// With "finish", a job that has saved any durable call runs to its end. With "cancel", it is cancelled where it stands,
// without its failure task.
func OnReplace(rule string) Option {
	// An empty rule becomes two quote marks, so that it fails validation instead of counting as unset.
	return &workflowOption{"OnReplace", func(o *workflowOptions) { o.onReplace = cmp.Or(rule, `""`) }}
}

// splitWorkflowOptions separates the options of a workflow from the defaults of its jobs.
func splitWorkflowOptions(all []Option) (options workflowOptions, defaults []Option) {
	for _, option := range all {
		if own, ok := option.(*workflowOption); ok {
			own.set(&options)
		} else {
			defaults = append(defaults, option)
		}
	}
	return options, defaults
}

func (o workflowOptions) validate(task string) error {
	switch {
	case o.version < 0 || o.version > maxVersion:
		return invalidf("the version of workflow %s must be from 0 to %d", task, maxVersion)
	case o.children != "" && o.children != childrenCancel && o.children != childrenKeep:
		return invalidf(`Children of workflow %s must be "cancel" or "keep"`, task)
	case o.onUnread != "" && o.onUnread != onUnreadRestart:
		return invalidf(`OnUnread of workflow %s must be "restart", or be left out`, task)
	case o.onReplace != "" && o.onReplace != onReplaceFinish && o.onReplace != onReplaceCancel:
		return invalidf(`OnReplace of workflow %s must be "finish" or "cancel"`, task)
	}
	return nil
}

// versionsOf returns the versions above 0, by task.
func versionsOf(handlers map[string]*Handler) map[string]int {
	versions := map[string]int{}
	for task, h := range handlers {
		if h.options.version > 0 {
			versions[task] = h.options.version
		}
	}
	return versions
}
