package jsapi

import (
	"bytes"
	"time"
)

// scanNextJSON reads a pull request as clients usually write it: compact, with plain numbers and no priority group. It
// is several times faster than encoding/json, which gets every body for which ok is false. Each round of the loop consumes
// one "{" or ",", a key and its value.
func scanNextJSON(body []byte) (q NextRequest, ok bool) {
	sawField := false
	for separator := byte('{'); len(body) > 0 && body[0] == separator; separator = ',' {
		key, rest, _ := bytes.Cut(body[1:], []byte(":"))
		end := bytes.IndexAny(rest, ",}")
		if end < 0 || !q.setScanned(key, rest[:end]) {
			return q, false
		}
		body = rest[end:]
		sawField = true
	}
	q.HasPriority = true // despite its name, this says that the body was JSON, so that the checks of priority groups apply
	return q, sawField && string(body) == "}"
}

// setScanned sets one field, and reports whether its key and value have the usual form.
func (q *NextRequest) setScanned(key, value []byte) bool {
	n, ok := scanNumber(value)
	switch string(key) {
	case `"batch"`:
		q.Batch = int(n)
		return ok && int64(q.Batch) == n
	case `"max_bytes"`:
		q.MaxBytes = int(n)
		return ok && int64(q.MaxBytes) == n
	case `"expires"`:
		q.Expires = time.Duration(n)
	case `"idle_heartbeat"`:
		q.Heartbeat = time.Duration(n)
	case `"holdfast_process"`:
		q.Process = uint64(n)
	case `"holdfast_max_attempts"`:
		q.MaxAttempts = int(n)
	case `"no_wait"`:
		q.NoWait, ok = scanBool(value)
	case `"holdfast_coalesce"`:
		q.Coalesce, ok = scanBool(value)
	case `"holdfast_workflows"`:
		q.Workflows, ok = scanBool(value)
	case `"holdfast_default_ids"`:
		q.DefaultIDs, ok = scanBool(value)
	case `"holdfast_ahead"`:
		q.Ahead, ok = scanBool(value)
	case `"holdfast_renews_first"`:
		q.RenewsFirst, ok = scanBool(value)
	case `"holdfast_worker"`:
		q.Worker, ok = scanName(value)
	default:
		return false
	}
	return ok
}

func scanBool(b []byte) (value, ok bool) {
	return string(b) == "true", string(b) == "true" || string(b) == "false"
}

// scanName reads a short JSON string of printable ASCII characters without escapes.
func scanName(b []byte) (name string, ok bool) {
	b, opened := bytes.CutPrefix(b, []byte(`"`))
	b, closed := bytes.CutSuffix(b, []byte(`"`))
	special := func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }
	if !opened || !closed || len(b) > maxWorkerName || bytes.ContainsFunc(b, special) {
		return "", false
	}
	return string(b), true
}

// scanNumber reads a JSON integer without a sign that is too short to overflow.
func scanNumber(b []byte) (n int64, ok bool) {
	const maxDigits = 18
	hasLeadingZero := len(b) > 1 && b[0] == '0'
	if len(b) == 0 || len(b) > maxDigits || hasLeadingZero {
		return 0, false
	}
	for _, digit := range b {
		if digit < '0' || digit > '9' {
			return 0, false
		}
		n = n*10 + int64(digit-'0')
	}
	return n, true
}
