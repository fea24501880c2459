package jobs

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// hdrFromSubject marks a delivery whose tenant or key header the server has taken from the subject. In a publish it shows
// that a worker has copied these headers from another job, and does not claim them for the new one.
const hdrFromSubject = "Holdfast-From-Subject"

func (r Rules) fromSubject(subject string) (tenant, key string) {
	return (&jsapi.JobQueue{TenantToken: r.TenantToken, KeyFromSubject: r.KeyFromSubject}).FromSubject(subject)
}

// WithNames returns the Readable block of a job with its tenant and key under their exact header names,
// because clients match names exactly. It returns block itself if nothing is missing.
func (r Rules) WithNames(subject string, block []byte) []byte {
	var added []byte
	add := func(name, value string) {
		if value != "" {
			added = jsapi.AppendHeader(added, name, escapeValue(value))
		}
	}
	if tenant, key := r.fromSubject(subject); tenant != "" || key != "" {
		added = make([]byte, 0, 2*len(subject)+64)
		add(jsapi.HdrJobTenant, tenant)
		add(jsapi.HdrJobKey, key)
		add(hdrFromSubject, "true")
	}
	for line := range headerLines(block) {
		for _, name := range [...]string{jsapi.HdrJobTenant, jsapi.HdrJobKey} {
			if value, ok := headerValueOf(line, name); ok && string(line[:len(name)]) != name {
				add(name, string(value))
			}
		}
	}
	if added == nil {
		return block
	}
	out := make([]byte, 0, jsapi.OpenHeaderLen(block)+len(added)+len(crlf))
	return jsapi.EndHeader(append(jsapi.BeginHeader(out, block), added...))
}

// WithoutCopiedNames removes the headers that WithNames adds from the block of a publish, so that a worker may reuse a
// delivery's headers. It returns block itself if there is nothing to remove. block must have passed CheckBlock. A tenant or
// key that contradicts the subject and was not copied from a delivery stays, so that Check rejects it.
func (r Rules) WithoutCopiedNames(subject string, block []byte) []byte {
	var copied, hasNames bool
	for line := range headerLines(block) {
		_, marker := headerValueOf(line, hdrFromSubject)
		_, tenant := headerValueOf(line, jsapi.HdrJobTenant)
		_, key := headerValueOf(line, jsapi.HdrJobKey)
		copied, hasNames = copied || marker, hasNames || tenant || key
	}
	if !copied && !hasNames {
		return block
	}
	tenant, key := r.fromSubject(subject)
	redundant := func(line []byte, name, fromSubject string) bool {
		value, ok := headerValueOf(line, name)
		switch {
		case !ok:
			return false
		case fromSubject != "":
			return copied || string(value) == fromSubject
		case string(line[:len(name)]) == name:
			return false
		}
		exact, found := jsapi.HeaderGet(block, name)
		return found && bytes.Equal(exact, value)
	}
	var buf [512]byte
	out, removed := jsapi.BeginHeader(buf[:0], nil), false
	for line := range headerLines(block) {
		_, marker := headerValueOf(line, hdrFromSubject)
		if marker || redundant(line, jsapi.HdrJobTenant, tenant) || redundant(line, jsapi.HdrJobKey, key) {
			removed = true
		} else {
			out = append(append(out, line...), crlf...)
		}
	}
	if !removed {
		return block
	}
	return bytes.Clone(jsapi.EndHeader(out))
}

// headerValueOf returns the value of a line if it is that of a Holdfast- header, whose name matches in any case.
func headerValueOf(line []byte, name string) (value []byte, ok bool) {
	if len(line) <= len(name) || line[len(name)] != ':' || !bytes.EqualFold(line[:len(name)], []byte(name)) {
		return nil, false
	}
	return bytes.Trim(line[len(name)+1:], " \t"), true
}
