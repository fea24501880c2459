package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// sizePattern matches a size with a unit, in lower case.
var sizePattern = regexp.MustCompile(`^(\d+)\s*(?:b|([kmgt])(b|i|ib)?)$`)

// parseSize reads a number of bytes. Units are those of a nats-server file: 1K is 1000; 1KB and 1KiB are 1024.
func parseSize(text string) (int, error) {
	if n, err := strconv.ParseInt(text, 10, strconv.IntSize); err == nil {
		return int(n), nil
	}
	m := sizePattern.FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return 0, fmt.Errorf("%q is not a size; give a whole number of bytes, or one with a unit such as 256MiB or 1G", text)
	}
	base := 1024
	if m[3] == "" {
		base = 1000
	}
	n, err := strconv.Atoi(m[1])
	unit := 1
	for range strings.Index(" kmgt", m[2]) {
		unit *= base
	}
	if err != nil || n > math.MaxInt/unit {
		return 0, fmt.Errorf("%q is too large; give a size that fits the machine", text)
	}
	return n * unit, nil
}

// parseDuration reads a duration that is not negative.
func parseDuration(text string) (time.Duration, error) {
	d, err := jsapi.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("%q is not a duration; give one such as 30s or 2m, or 1d for a day", text)
	}
	return d, duration.Check(text)
}

// withUnit returns a parser of an interval or a lifetime, which needs a unit unless it is zero.
func withUnit(parse func(string) (time.Duration, error)) func(string) (time.Duration, error) {
	return func(text string) (time.Duration, error) {
		d, err := parse(text)
		return d, cmp.Or(err, duration.CheckRetention(text))
	}
}

// parseDelay reads a duration, or "forever", which becomes -1.
func parseDelay(text string) (time.Duration, error) {
	if strings.EqualFold(text, jsapi.DelayForever) {
		return -1, nil
	}
	return parseDuration(text)
}

// parseTimeout reads a duration that cannot be zero.
func parseTimeout(text string) (time.Duration, error) {
	d, err := parseDuration(text)
	if err == nil && d == 0 {
		err = errors.New("is zero; give a duration such as 30s or 2m")
	}
	return d, err
}

// parseWait reads a duration for a field whose zero value means its default. An explicit 0 means no wait, and becomes
// the shortest duration.
func parseWait(text string) (time.Duration, error) {
	d, err := parseDuration(text)
	return max(d, time.Nanosecond), err
}

func parseInt(text string) (int, error) {
	n, err := strconv.ParseInt(text, 10, strconv.IntSize)
	if err != nil {
		return 0, fmt.Errorf("%q is not a whole number; give one such as 3", text)
	}
	return int(n), nil
}

// parseCopies reads a number of copies, or "all", which becomes 0. The node validates the number.
func parseCopies(text string) (int, error) {
	if strings.EqualFold(text, "all") {
		return 0, nil
	}
	n, err := parseInt(text)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q is not a number of copies; give all, 3 or 5", text)
	}
	return n, nil
}

// orUnlimited returns a parser of limits: a positive number that parse reads, or "unlimited", which becomes -1.
func orUnlimited(parse func(string) (int, error)) func(string) (int, error) {
	return func(text string) (int, error) {
		if strings.EqualFold(text, "unlimited") {
			return -1, nil
		}
		n, err := parse(text)
		if err == nil && n < 1 && n != -1 {
			err = fmt.Errorf("%d is too small; give at least 1, or unlimited", n)
		}
		return n, err
	}
}

// numberMapper makes the parser read a number with parse.
func numberMapper[T int | time.Duration](parse func(string) (T, error)) kong.MapperFunc {
	return func(ctx *kong.DecodeContext, target reflect.Value) error {
		text := "-1"
		if ctx.Scan.Peek().Value == text { // the scanner takes it for a short flag
			ctx.Scan.Pop()
		} else if err := ctx.Scan.PopValueInto("number", &text); err != nil {
			return err
		}
		n, err := parse(trimValue(text))
		reflect.Indirect(target).SetInt(int64(n))
		return err
	}
}

// decodeUnsigned reads decimal digits. The parser would take a leading zero for octal.
func decodeUnsigned(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("number", &text); err != nil {
		return err
	}
	n, err := strconv.ParseUint(trimValue(text), 10, target.Type().Bits())
	if err != nil {
		return fmt.Errorf("%q is not a whole number of %d bits without a sign; give one such as 3",
			text, target.Type().Bits())
	}
	target.SetUint(n)
	return nil
}

// checkValue rejects a rate with an ambiguous period, and a name with an invisible character in a flag with the tag "new".
func checkValue(v *kong.Value) error {
	switch {
	case v.Tag.PlaceHolder == "COUNT/PERIOD":
		return duration.CheckRate(v.Target.String())
	case !v.Tag.Has("new"):
		return nil
	}
	if names, ok := reflect.TypeAssert[[]string](v.Target); ok {
		return natsclient.CheckVisible(names...)
	}
	return natsclient.CheckVisible(v.Target.String())
}

func decodeTime(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("time", &text); err != nil {
		return err
	}
	at, err := natsclient.ParseTime(trimValue(text))
	target.Set(reflect.ValueOf(at))
	return err
}

// trimValue reads a value as the libraries read their variables.
func trimValue(text string) string { return transport.TrimValue(text) }

// blanksAroundEquals matches the separator in "id = address".
var blanksAroundEquals = regexp.MustCompile(`\s*=\s*`)

// splitList splits a list at commas, semicolons and white space, and drops quotes and empty elements.
func splitList(text string) []string {
	list := strings.FieldsFunc(blanksAroundEquals.ReplaceAllString(text, "="), func(r rune) bool {
		return unicode.IsSpace(r) || strings.ContainsRune(`,;"'`, r)
	})
	if len(list) == 0 {
		return nil
	}
	return list
}

// urlCredentials matches the part of a URL before its host, up to the last @ because a password may contain one.
var urlCredentials = regexp.MustCompile(`://[^\s/]*@`)

// redactURLs hides the credentials of the URLs in a text. A user name without a password is a token.
func redactURLs(text string) string { return urlCredentials.ReplaceAllString(text, "://REDACTED@") }
