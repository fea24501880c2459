package holdfast

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// queueInfo is the server's reply to DECLARE, with the settings of a queue.
type queueInfo struct {
	Subjects    []string      `json:"subjects"`
	TenantToken int           `json:"tenant_token"`
	History     bool          `json:"history"`
	Consumer    string        `json:"consumer"`
	AckWait     time.Duration `json:"ack_wait"`
	MaxBatch    int           `json:"max_batch"`
	MaxExpires  time.Duration `json:"max_expires"`
	MaxAttempts int           `json:"max_attempts"`

	FailureTasks map[string]failureTask `json:"failure_tasks"`

	NewConsumer  bool   `json:"created"`
	QueueCreated string `json:"queue_created"`

	assumed bool // because the user may not declare the queue
}

// declareQueue creates a queue if it is missing, and describes it.
func (c *Client) declareQueue(ctx context.Context, queue string, request apiRequest) (*queueInfo, error) {
	info := &queueInfo{AckWait: 30 * time.Second}
	request.TenantToken = c.tenantTokens[queue]
	if err := c.callAPI(ctx, "DECLARE", queue, &request, info); err != nil {
		return nil, err
	}
	if request.TenantToken != 0 && request.TenantToken != info.TenantToken {
		return nil, invalidf("WithTenantToken says %d, but queue %s was created with tenant token %d, which cannot change",
			request.TenantToken, queue, info.TenantToken)
	}
	c.queues.Store(queue, info)
	return info, nil
}

// cachedQueueInfo returns the reply to the queue's last declaration, or nil.
func (c *Client) cachedQueueInfo(queue string) *queueInfo {
	value, _ := c.queues.Load(queue)
	info, _ := value.(*queueInfo)
	return info
}

// describeQueue returns a queue's settings, and declares it if none are cached. If the NATS user may not declare the
// queue, it assumes the defaults.
func (c *Client) describeQueue(ctx context.Context, queue string) (*queueInfo, error) {
	if info := c.cachedQueueInfo(queue); info != nil {
		return info, nil
	}
	info, err := c.declareQueue(ctx, queue, apiRequest{})
	if errors.Is(err, ErrPermission) {
		info, err = &queueInfo{History: true, assumed: true}, nil
		c.queues.Store(queue, info)
	}
	return info, err
}

// tenantToken returns the position of the tenant in a queue's subjects, or 0. It asks the server only for jobs with tenants.
func (c *Client) tenantToken(ctx context.Context, jobs []*Request) (int, error) {
	queue := jobs[0].Queue
	if token := c.tenantTokens[queue]; token != 0 {
		return token, nil
	}
	if info := c.cachedQueueInfo(queue); info != nil {
		return info.TenantToken, nil
	}
	if !slices.ContainsFunc(jobs, func(job *Request) bool { return job.Header(hdrTenant) != "" }) {
		return 0, nil
	}
	info, err := c.describeQueue(ctx, queue)
	if err != nil {
		return 0, err
	}
	return info.TenantToken, nil
}

// mayHaveTenantToken reports whether it is still unknown if the queue's subjects contain the tenant.
func (c *Client) mayHaveTenantToken(queue string) bool {
	info := c.cachedQueueInfo(queue)
	return !c.isTestClient() && (info == nil || info.assumed)
}

// recordStoredName records the name of the queue that has stored a job. Subjects are in lower case, so that name may differ
// in case from the name that the application gave.
func (c *Client) recordStoredName(queue, stored string) {
	if !strings.EqualFold(queue, stored) {
		return
	}
	if _, repeated := c.storedNames.Swap(queue, stored); !repeated {
		c.log().Warn("holdfast: the queue's name differs only in case from that of an existing queue, which is used instead",
			"queue", queue, "existing", stored)
	}
}

// storedName returns the name under which the server knows a queue.
func (c *Client) storedName(queue string) string {
	value, _ := c.storedNames.Load(queue)
	if stored, ok := value.(string); ok {
		return stored
	}
	return queue
}

// storesSubject reports whether the queue stores the jobs of a subject.
func (q *queueInfo) storesSubject(subject string) bool {
	return slices.ContainsFunc(q.Subjects, func(filter string) bool {
		patterns, tokens := strings.Split(filter, "."), strings.Split(subject, ".")
		if last := len(patterns) - 1; patterns[last] == ">" && len(tokens) > last {
			patterns, tokens = patterns[:last], tokens[:last]
		}
		return slices.EqualFunc(patterns, tokens, func(p, token string) bool { return p == "*" || p == token })
	})
}

func (q *queueInfo) errWrongSubject(queue, subject string) error {
	if q.TenantToken != 0 {
		subject += " (its jobs need the option Tenant)"
	}
	return fmt.Errorf(`%w takes %s: %s has the subjects %q; add it with "holdfast queue edit %[3]s --subjects"`,
		ErrNoQueue, subject, queue, q.Subjects)
}

// insertTenant returns the subject of a task in a queue with a tenant token.
func insertTenant(subject, tenant string, position int) (string, error) {
	tokens := strings.Split(subject, ".")
	switch {
	case tenant == "":
		return "", invalidf("the queue of %s has a tenant token, so each job needs the option Tenant", subject)
	case !isWord(tenant, ".*>"):
		return "", invalidf("the tenant %.100q is part of a subject, and cannot have spaces, dots or wildcards", tenant)
	case position < 1 || position > len(tokens)+1:
		return "", invalidf("the tenant cannot be token %d of the subject %s", position, subject)
	}
	return strings.Join(slices.Insert(tokens, position-1, tenant), "."), nil
}

// taskOf returns the task of a job's subject.
func taskOf(subject string, tenantToken int) string {
	if tenantToken > 0 {
		if tokens := strings.Split(subject, "."); tenantToken <= len(tokens) {
			subject = strings.Join(slices.Delete(tokens, tenantToken-1, tenantToken), ".")
		}
	}
	_, task, _ := strings.Cut(subject, ".")
	return task
}
