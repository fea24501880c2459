package jobclient

import (
	"bytes"
	"encoding/base64"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// recordPreviewBytes holds a whole record, unless its result, errors or saved state are large.
const recordPreviewBytes = 16 << 10

// RecordPreviews is Previews for a history stream.
func (c Client) RecordPreviews() Client {
	c.maxData = recordPreviewBytes
	return c
}

// DecodeRecord returns the job in a record, or nil. If m has only the start of the record, the job has the fields that are
// complete in it, which include its names, state and times.
func DecodeRecord(m *jsapi.StoredMsg) (job *jsapi.JobInfo, whole bool) {
	data, whole := m.Data, PayloadSize(m) == len(m.Data)
	if !whole {
		dec, end := json.NewDecoder(bytes.NewReader(data)), int64(0)
		for _, err := dec.Token(); err == nil && dec.More(); { // More fails after a number that may be truncated
			end = dec.InputOffset()
			_, err = dec.Token()
			if err == nil {
				err = dec.Decode(new(json.RawMessage))
			}
		}
		data = append(data[:end:end], '}')
	}
	if json.Unmarshal(data, &job) != nil {
		return nil, whole
	}
	return job, whole
}

// DecodeRecordPreview returns the job in a record that may be truncated within its result. The job then has the start of
// that result, and lacks the later fields, such as its payload. It returns nil if the record is truncated elsewhere.
func DecodeRecordPreview(m *jsapi.StoredMsg) *jsapi.JobInfo {
	job, whole := DecodeRecord(m)
	if job == nil || whole || job.Result != nil {
		return job
	}
	_, start, found := bytes.Cut(m.Data, []byte(`,"result":"`))
	if !found || bytes.ContainsRune(start, '"') {
		return nil
	}
	job.Result, _ = base64.StdEncoding.AppendDecode(nil, start) // the last characters may be incomplete
	return job
}
