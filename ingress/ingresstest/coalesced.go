package ingresstest

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// These helpers follow the documented format, and share no code with the server's.

// Fields returns the body of a coalesced message.
func Fields(fields ...string) string {
	var b []byte
	for _, f := range fields {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(f))), f...)
	}
	return string(b)
}

// Lines returns a headers field.
func Lines(kv ...string) string {
	return strings.TrimSuffix(strings.TrimPrefix(Header(kv...), jsapi.HeaderVersion), "\r\n")
}

// CoalescedHeader returns the header block of a coalesced message.
func CoalescedHeader(entries int, kv ...string) string {
	return Header(append([]string{"Holdfast-Jobs", strconv.Itoa(entries)}, kv...)...)
}

// Enqueue sends one job for each headers field, and returns the reply subject.
func (n *Node) Enqueue(subject, id string, headers ...string) string {
	n.T.Helper()
	var fields []string
	for i, h := range headers {
		fields = append(fields, h, "job"+strconv.Itoa(i))
	}
	return n.Publish(subject, CoalescedHeader(len(headers), jsapi.HdrMsgID, id), Fields(fields...))
}

// Unpack returns the fields of a coalesced message.
func (n *Node) Unpack(m Sent, fieldsPerEntry int) (fields []string) {
	n.T.Helper()
	for b := []byte(m.Body); len(b) > 0; {
		end := 4 + binary.BigEndian.Uint32(b)
		fields, b = append(fields, string(b[4:end])), b[end:]
	}
	if m.Reply != "" || len(fields)%fieldsPerEntry != 0 || m.Header != CoalescedHeader(len(fields)/fieldsPerEntry) {
		n.T.Fatalf("%d fields under the header %q, with the reply subject %q", len(fields), m.Header, m.Reply)
	}
	return fields
}

// UnpackJobs returns the jobs of a coalesced delivery like single ones. Their Header is the headers field.
func (n *Node) UnpackJobs(m Sent) (jobs []Sent) {
	n.T.Helper()
	const fieldsPerJob = 4
	for f := n.Unpack(m, fieldsPerJob); len(f) > 0; f = f[fieldsPerJob:] {
		jobs = append(jobs, Sent{To: m.To, Subject: f[0], Reply: f[1], Header: f[2], Body: f[3]})
	}
	return jobs
}

// SendReplies sends replies to a consumer of S, each as ack subject, headers and body. It returns the reply subject.
func (n *Node) SendReplies(consumer string, fields ...string) string {
	const fieldsPerReply = 3
	return n.Send("$JS.ACK.S."+consumer+".many", CoalescedHeader(len(fields)/fieldsPerReply), Fields(fields...))
}
