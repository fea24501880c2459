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

// WithNames returns the Readable header of a job with its tenant and key under their exact header names,
// because clients match names exactly. It returns header itself if nothing is missing.
func (r Rules) WithNames(subject string, header []byte) []byte {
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
	for line := range headerLines(header) {
		for _, name := range [...]string{jsapi.HdrJobTenant, jsapi.HdrJobKey} {
			if value, ok := headerValueOf(line, name); ok && string(line[:len(name)]) != name {
				add(name, string(value))
			}
		}
	}
	if added == nil {
		return header
	}
	out := make([]byte, 0, jsapi.OpenHeaderLen(header)+len(added)+len(crlf))
	return jsapi.EndHeader(append(jsapi.BeginHeader(out, header), added...))
}

// WithoutCopiedNames removes the headers that WithNames adds from the header of a publish, so that a worker may reuse a
// delivery's headers. It returns header itself if it removes nothing. header must have passed CheckHeader. A tenant or
// key that contradicts the subject and was not copied from a delivery stays, so that Check rejects it.
func (r Rules) WithoutCopiedNames(subject string, header []byte) []byte {
	var copied, hasNames bool
	for line := range headerLines(header) {
		_, marker := headerValueOf(line, hdrFromSubject)
		_, tenant := headerValueOf(line, jsapi.HdrJobTenant)
		_, key := headerValueOf(line, jsapi.HdrJobKey)
		copied, hasNames = copied || marker, hasNames || tenant || key
	}
	if !copied && !hasNames {
		return header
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
		exact, found := jsapi.HeaderGet(header, name)
		return found && bytes.Equal(exact, value)
	}
	var buf [512]byte
	out, removed := jsapi.BeginHeader(buf[:0], nil), false
	for line := range headerLines(header) {
		_, marker := headerValueOf(line, hdrFromSubject)
		if marker || redundant(line, jsapi.HdrJobTenant, tenant) || redundant(line, jsapi.HdrJobKey, key) {
			removed = true
		} else {
			out = append(append(out, line...), crlf...)
		}
	}
	if !removed {
		return header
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
