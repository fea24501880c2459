package holdfast

import (
	"cmp"
	"encoding/base64"
	"maps"
	"slices"
	"strings"
)

// The server's limits of the messages that a job receives at once.
const (
	testMaxListed    = 500
	testMaxListBytes = 1 << 20
)

// A messageName identifies the message of an enqueue.
type messageName struct{ queue, task, tenant, unique, id string }

// parseMessage validates the message of an enqueue, and returns it as a request to send it.
func parseMessage(all headers) (*apiRequest, error) {
	topic, text, _ := strings.Cut(all.get(hdrMessage), " ")
	message := &apiRequest{Topic: topic, Value: []byte(text)}
	if encoded, ok := strings.CutPrefix(text, messageInBase64); ok {
		message.Value, _ = base64.StdEncoding.DecodeString(encoded)
	}
	for _, other := range []string{hdrReplace, hdrReuseID, hdrBatch, hdrAfter, hdrParent, hdrTTL} {
		if all.get(other) != "" {
			return nil, rejectedf("%s cannot be combined with %s: remove one of them", hdrMessage, other)
		}
	}
	switch {
	case all.get(hdrUnique) == "":
		return nil, rejectedf("%s needs %s, which names the job that gets the message", hdrMessage, hdrUnique)
	case isBadName(topic) || len(message.Value) > testMaxListBytes:
		return nil, rejectedf("invalid %s: use a topic of 1 to 255 bytes, and a value of up to 1 MiB", hdrMessage)
	}
	return message, nil
}

// storeMessage gives the message of a request to the job with its unique name, and sets the request's outcome.
func (m *memory) storeMessage(request *Request) error {
	message, err := parseMessage(request.headers)
	if err != nil {
		return err
	}
	job := *request
	job.headers = slices.Clone(job.headers).without(hdrMessage).without(hdrID)
	if err := cmp.Or(checkJobHeaders(job.headers), checkJobSize(&job)); err != nil {
		return err
	}
	name := messageName{job.Queue, job.Task, m.newJob(&job).Tenant, job.Header(hdrUnique), request.Header(hdrID)}
	if seq := m.messages[name]; seq != 0 && name.id != "" {
		request.seq, request.duplicate = seq, true
		return nil
	}
	m.storeJob(&job)
	if job.err != nil {
		return job.err
	}
	digest := m.jobs[job.seq-1]
	if !digest.expires.IsZero() {
		return rejectedf("job %d, which has the unique name, would expire by its %s, and drop its messages", job.seq, hdrTTL)
	}
	if labels := parseLabels(job.Header(hdrLabels)); !maps.Equal(digest.Labels.over(labels), labels) {
		return rejectedf("job %d has other labels: give all messages of a digest the same labels", job.seq)
	}
	if _, err := m.deliverSignal(digest, message); err != nil {
		return err
	}
	digest.isDigest, digest.alwaysFinishes = true, true
	request.seq, m.messages[name] = job.seq, job.seq
	return nil
}

// listEvent returns the event of a wait for all messages whose topic has some, and whether it has happened by now.
func (w *memoryWorkflow) listEvent(wait waitSpec, now int64) (event waitEvent, happened bool) {
	event = waitEvent{Wait: wait.Name, Type: eventMessages, Name: wait.Topics[0], Time: wait.Until}
	size := 0
	for _, message := range w.inbox {
		if message.Type != eventMessage || message.Name != event.Name {
			continue
		}
		size += len(message.Value)
		if size <= testMaxListBytes || event.Values == nil {
			event.Values = append(event.Values, message.Value)
		}
		if size >= testMaxListBytes || len(event.Values) == testMaxListed {
			event.Time = min(cmp.Or(wait.Until, message.Time), message.Time)
			break
		}
	}
	return event, event.Time != 0 && event.Time <= now
}
