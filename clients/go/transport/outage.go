package transport

import (
	"strings"
	"unicode"
)

// maxCauses bounds the causes that one outage reports.
const maxCauses = 100

// An Outage has the causes that were logged since the last recovery. The zero value has none.
type Outage struct{ causes map[string]bool }

// IsNew records a cause. It ignores digits, because ports and times differ between tries.
func (o *Outage) IsNew(err error) bool {
	cause := strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
	if o.causes[cause] || len(o.causes) >= maxCauses {
		return false
	}
	if o.causes == nil {
		o.causes = map[string]bool{}
	}
	o.causes[cause] = true
	return true
}

// End ends the outage, and reports whether there was one.
func (o *Outage) End() bool {
	had := o.causes != nil
	o.causes = nil
	return had
}
