package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// sizePattern matches a size with a unit, in lower case.
var sizePattern = regexp.MustCompile(`^(\d+)\s*(?:b|([kmgt])(b|i|ib)?)$`)

// parseSize reads a number of bytes. Units are those of a nats-server file: 1K is 1000; 1KB and 1KiB are 1024.
func parseSize(text string) (int, error) {
	if n, err := strconv.ParseInt(text, 0, strconv.IntSize); err == nil {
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
	return d, nil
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

// parsePeriod reads a duration that needs a unit, because a bare number could be meant as hours, days or copies.
func parsePeriod(text string) (time.Duration, error) {
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return 0, fmt.Errorf("%q has no unit; give a period such as 6h or 7d", text)
	}
	return parseTimeout(text)
}

// parseWait reads a duration for a field whose zero value means its default. An explicit 0 means no wait, and becomes
// the shortest duration.
func parseWait(text string) (time.Duration, error) {
	d, err := parseDuration(text)
	return max(d, time.Nanosecond), err
}

func parseInt(text string) (int, error) {
	n, err := strconv.ParseInt(text, 0, strconv.IntSize)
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

// durationMapper is numberMapper, and records a warning for an ambiguous spelling.
func (c *cli) durationMapper(parse func(string) (time.Duration, error)) kong.MapperFunc {
	return func(ctx *kong.DecodeContext, target reflect.Value) error {
		if warning := jsapi.DurationWarning(trimValue(ctx.Scan.Peek().String())); warning != "" {
			warning = ctx.Value.ShortSummary() + ": " + warning
			if !slices.Contains(c.warnings, warning) {
				c.warnings = append(c.warnings, warning)
			}
		}
		return numberMapper(parse)(ctx, target)
	}
}

// durationWarning describes an ambiguous duration that is part of another value, or is empty.
func durationWarning(v *kong.Value) string {
	switch value := v.Target.Interface().(type) {
	case natsclient.Moment:
		return value.Warning()
	case []natsclient.Verbatim:
		return natsclient.HeaderWarning(value)
	case string:
		if _, period, _ := strings.Cut(value, "/"); v.Tag.PlaceHolder == "COUNT/PERIOD" {
			return cmp.Or(jsapi.DurationWarning(period), jsapi.DurationWarning("1"+period))
		}
	}
	return ""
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

// trimValue removes the blanks, carriage return and quotes that environment files leave around a value.
func trimValue(text string) string {
	text = strings.TrimSpace(text)
	if last := len(text) - 1; last > 0 && text[0] == text[last] && (text[0] == '"' || text[0] == '\'') {
		return strings.TrimSpace(text[1:last])
	}
	return text
}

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
