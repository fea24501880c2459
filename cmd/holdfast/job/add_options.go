package job

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// priorityNumber translates the names that the client libraries use, and drops leading zeros.
func priorityNumber(priority natsclient.Value) string {
	if n, err := strconv.ParseUint(string(priority), 10, 64); err == nil {
		return strconv.FormatUint(n, 10)
	}
	numbers := map[natsclient.Value]string{"low": "1", "normal": "4", "high": "7", "urgent": "9"}
	return cmp.Or(numbers[priority], string(priority))
}

// headerLines returns the job's headers as the lines of a coalesced message.
func (o *jobOptions) headerLines() (string, error) {
	headers, err := natsclient.ParseHeaders(o.Header)
	if err != nil {
		return "", err
	}
	if o.BackoffMax != nil && o.Backoff == nil {
		return "", errors.New("--backoff-max needs --backoff")
	}
	if o.Message != "" && o.Unique == "" {
		return "", errors.New("--message needs --unique, which names the job that gets it")
	}
	for name, value := range o.flagHeaders() {
		if _, repeated := headers[name]; repeated {
			return "", fmt.Errorf("--header: another flag sets %s too; give only one of them", name)
		}
		headers[name] = value
	}
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		if strings.ContainsFunc(headers[name], unicode.IsControl) {
			return "", fmt.Errorf("the value %.64q for %s has a control character; remove it", headers[name], name)
		}
		if err := jsapi.CheckDurationHeader(name, headers[name]); err != nil {
			return "", err
		}
		lines.WriteString(name + ": " + headers[name] + "\r\n")
	}
	return lines.String(), nil
}

// flagHeaders returns the headers of the flags that were given, except --header.
func (o *jobOptions) flagHeaders() map[string]string {
	headers := map[string]string{
		jsapi.HdrJobDelay:     durationText(o.Delay),
		jsapi.HdrJobPriority:  priorityNumber(o.Priority),
		jsapi.HdrJobID:        string(o.ID),
		jsapi.HdrJobUnique:    string(cmp.Or(o.Unique, o.Debounce)),
		jsapi.HdrJobMessage:   string(o.Message),
		jsapi.HdrJobMaxDelay:  durationText(o.MaxDelay),
		jsapi.HdrJobKey:       string(o.Key),
		jsapi.HdrJobTenant:    string(o.Tenant),
		jsapi.HdrJobLabels:    string(o.Labels),
		jsapi.HdrJobBackoff:   strings.TrimSuffix(durationText(o.Backoff)+","+durationText(o.BackoffMax), ","),
		jsapi.HdrJobTimeout:   durationText(o.Timeout),
		jsapi.HdrTTL:          durationText(o.TTL),
		jsapi.HdrJobBatch:     strings.Join(o.Batch, ","),
		jsapi.HdrJobAfter:     strings.Join(o.After, ","),
		jsapi.HdrJobOnFailure: string(o.OnFailure),
	}
	if !o.At.IsZero() {
		headers[jsapi.HdrJobDeliverAt] = o.At.Format(time.RFC3339Nano)
	}
	if o.ReuseID {
		headers[jsapi.HdrJobReuseID] = "true"
	}
	if o.Debounce != "" {
		headers[jsapi.HdrJobReplace] = "true"
	}
	if o.MaxAttempts != nil {
		headers[jsapi.HdrJobMaxAttempts] = strconv.Itoa(*o.MaxAttempts)
	}
	maps.DeleteFunc(headers, func(_, value string) bool { return value == "" })
	return headers
}

func durationText(d *time.Duration) string {
	switch {
	case d == nil:
		return ""
	case *d < 0:
		return jsapi.DelayForever
	}
	return d.String()
}

// subject returns the subject of the job, which it builds as the client libraries do.
func (c *addCmd) subject(queue *jsapi.StreamConfig) (string, error) {
	task := cmp.Or(c.Task.Text, "default")
	subject, ok := jobclient.TaskSubject(queue.Name, task, string(c.Options.Tenant), queue.JobQueue().TenantToken)
	if !ok && c.Subject == "" {
		return "", fmt.Errorf("%s has the tenant in its subjects; give --tenant, without dots, spaces or wildcards", c.Queue)
	}
	subject = cmp.Or(string(c.Subject), subject)
	if !jobclient.TakesSubject(queue, subject) {
		return "", fmt.Errorf("%s does not take the subject %.300q; give --subject with one that matches %s",
			c.Queue, subject, strings.Join(queue.Subjects, " or "))
	}
	return subject, nil
}
