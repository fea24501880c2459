package schedule

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/cron"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxPattern bounds the cost of parsing, which every firing repeats. Listing all values of all fields takes 600 bytes.
const maxPattern = 1024

// A Dialect is a [cron.Dialect] whose errors are those of the API.
type Dialect cron.Dialect

// The dialects of plain streams and of job queues.
const (
	JetStream = Dialect(cron.JetStream)
	Jobs      = Dialect(cron.Jobs)
)

// Parse reads a pattern. zone is the result of Zone.
func (d Dialect) Parse(text string, zone *time.Location) (cron.Pattern, *jsapi.Error) {
	if len(text) > maxPattern {
		return cron.Pattern{}, jsapi.WithText(jsapi.CodeMessageSchedulesPatternInvalid,
			fmt.Sprintf("message schedules pattern is invalid: it is longer than %d bytes", maxPattern))
	}
	p, err := cron.Dialect(d).Parse(text, zone)
	if err != nil {
		return p, d.Error(jsapi.CodeMessageSchedulesPatternInvalid, "%v", err)
	}
	return p, nil
}

// Error returns JetStream's error for a code. In the dialect Jobs, the formatted cause and remedy follow its text.
func (d Dialect) Error(code jsapi.ErrCode, format string, args ...any) *jsapi.Error {
	err := jsapi.NewError(code)
	if d == Jobs {
		err.Description += ": " + fmt.Sprintf(format, args...)
	}
	return err
}

// CheckHeader rejects a header of a new job or schedule that has an ambiguous pattern or duration.
func CheckHeader(name, value string) error {
	if name == jsapi.HdrSchedule {
		return cron.Check(value)
	}
	return jsapi.CheckDurationHeader(name, value)
}
