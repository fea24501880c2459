package main

import (
	"fmt"
	"reflect"
	"time"

	"github.com/alecthomas/kong"
)

// decodeWait reads a duration for a field whose zero value means its default. An explicit 0 means no wait, and
// becomes the shortest duration.
func decodeWait(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("duration", &text); err != nil {
		return err
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return fmt.Errorf("%q is not a valid wait; give a duration with a unit, such as 30s or 2m, or 0 for no wait", text)
	}
	target.SetInt(int64(max(d, time.Nanosecond)))
	return nil
}
