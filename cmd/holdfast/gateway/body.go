package gateway

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
)

const byteOrderMark = "\ufeff"

func (x *exchange) readBody() error {
	if x.bodyPending {
		x.uploadEviction.setInterrupt(x.interruptRead)
		err := x.fillBody(x.request.Body, x.request.ContentLength)
		x.uploadEviction.setInterrupt(nil)
		if evicted := x.uploadEviction.check(); evicted != nil {
			return evicted
		}
		if err != nil {
			return err
		}
		x.bodyPending = false
	}
	if x.request.Method != http.MethodPost {
		x.releaseBody()
	}
	return x.decodeBody()
}

// fillBody takes memory as the bytes arrive, so that a stalled sender holds little. announced is -1 if it is unknown.
func (x *exchange) fillBody(from io.Reader, announced int64) error {
	limit := int64(x.config.Limits.MaxBody)
	expected := announced
	if announced < 0 {
		expected = limit
	}
	var readErr error
	for max(announced, int64(len(x.body))) <= limit {
		switch {
		case errors.Is(readErr, io.EOF):
			return nil
		case errors.Is(readErr, os.ErrDeadlineExceeded):
			return newProblem(http.StatusRequestTimeout, "too_slow", "the body did not arrive within %s", transferTimeout)
		case readErr != nil:
			return invalid("the body is incomplete or malformed; send the request again")
		}
		if err := x.growBody(expected); err != nil {
			return err
		}
		var n int
		n, readErr = from.Read(x.body[len(x.body):cap(x.body)])
		x.body = x.body[:len(x.body)+n]
	}
	return newProblem(http.StatusRequestEntityTooLarge, "too_large",
		"the body exceeds the gateway's --max-body of %d bytes; store large data elsewhere", limit)
}

// growBody leaves space for one byte beyond the expected size, to find the end.
func (x *exchange) growBody(expected int64) error {
	if len(x.body) < cap(x.body) {
		return nil
	}
	size := min(expected+1, max(smallBytes, 4*int64(cap(x.body))))
	err := x.holdBodyBytes(size)
	if err == nil {
		x.body = append(make([]byte, 0, size), x.body...)
	}
	return err
}

// decodeBody applies the parameter decode.
func (x *exchange) decodeBody() error {
	decodes := x.query.Has("decode")
	switch encoding := strings.ToLower(x.request.Header.Get("Content-Encoding")); {
	case encoding == "", encoding == "identity":
	case encoding != "gzip":
		return invalid("the gateway cannot decode the Content-Encoding %.64q; send the body without one", encoding)
	case !decodes:
		return invalid("the body is compressed with gzip; add the parameter decode=true, or send no Content-Encoding")
	default:
		plain, err := gzip.NewReader(bytes.NewReader(x.body))
		if err != nil {
			return invalid("the body is not in the format gzip; correct the body or its Content-Encoding")
		}
		x.body = nil
		if err := x.fillBody(plain, -1); err != nil {
			return err
		}
	}
	if decodes {
		x.body = bytes.TrimPrefix(x.body, []byte(byteOrderMark))
	}
	return nil
}

// unreadableBody returns the given error, unless the cause is a byte order mark, which nobody can see.
func (x *exchange) unreadableBody(format string, args ...any) error {
	if bytes.HasPrefix(x.body, []byte(byteOrderMark)) {
		return invalid("the body begins with a byte order mark (BOM); remove it, or add the parameter decode=true")
	}
	return invalid(format, args...)
}

func (x *exchange) isBodyDeclaredAsJSON() bool {
	mediaType, _, _ := strings.Cut(x.request.Header.Get("Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(mediaType), "application/json")
}
