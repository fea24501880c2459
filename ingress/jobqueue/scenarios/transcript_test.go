package scenarios_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A transcript runs the commands of a file in testdata on a queue with a history and dead letters. A job's payload is its
// name, and the name also stands for the job's latest delivery.
//
//	publish NAME [HEADER=V]… [replan]  HEADER is the name of a job's header without "Holdfast-", or msg-id. The value of
//	                                   parent is a delivery. replan makes the first envelope fail.
//	publish NAME positions=N …         one publish for each position from 0 to N-1; prints the last result
//	atomic                             an atomic batch, with the headers of one job in each line of the input
//	fetch [as=NAME]                    all ready jobs; the first delivery also gets a name that no later one replaces
//	reply DELIVERY                     the input is the worker's reply
//	info NAME, batch B, results B      the state of a job, the counts of a batch, or its results
//	cancel NAME [children], redrive
//	request SUBJECT                    any API request, with the input as its body
//	keep-batches for=D                 sets holdfast.batch_keep
//	after d=D                          time passes
//	disturb                            the file runs three times: with nothing here, with a new leader, and with a new
//	                                   consumer. The output must be the same.
//	leftovers                          lets the batches expire, and expects that no job has left a row
//
// To regenerate the output: go test -run 'TestTranscripts/.*/undisturbed' -rewrite.
type transcript struct {
	*node
	disturb    func()
	names      map[uint64]string // by sequence
	seqs       map[string]uint64
	deliveries map[string]sent
}

func TestTranscripts(t *testing.T) {
	t.Parallel()
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		t.Parallel()
		run := func(t *testing.T, n *node, disturb func()) {
			s := &transcript{
				node: n, disturb: disturb,
				names: map[uint64]string{}, seqs: map[string]uint64{}, deliveries: map[string]sent{},
			}
			datadriven.RunTest(t, path, s.run)
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, []byte("\ndisturb\n")) {
			disturbed(t, run)
			return
		}
		withHistory(t, Config{}, m{"allow_atomic": true}, func(t *testing.T, n *node) { run(t, n, nil) })
	})
}

func (s *transcript) run(t *testing.T, d *datadriven.TestData) string {
	var name string
	if len(d.CmdArgs) > 0 {
		name = d.CmdArgs[0].Key
	}
	switch d.Cmd {
	case "publish":
		return s.publishJob(name, d.CmdArgs[1:])
	case "atomic":
		return s.publishAtomically(d.Input)
	case "fetch":
		return s.fetchJobs(t, d)
	case "reply":
		return s.Reply(s.Send(s.delivery(name).Reply, "", d.Input)).Body
	case "info":
		info := s.jobCall("INFO", m{"seq": s.seqs[name]})
		return fmt.Sprintf("%s, held by %s", info.State, info.HeldBy)
	case "batch":
		info := must[jsapi.BatchInfoResponse](s.node, "JOB.INFO.S", m{"batch": name})
		return fmt.Sprintf("pending=%d done=%d failed=%d", info.Pending, info.Done, info.Failed)
	case "results":
		return s.describeResults(name)
	case "redrive":
		got := must[jsapi.RedriveResponse](s.node, "STREAM.REDRIVE.S", m{})
		return fmt.Sprintf("redriven=%d skipped=%d", got.Redriven, got.Skipped)
	case "cancel":
		s.jobCall("CANCEL", m{"seq": s.seqs[name], "children": d.HasArg("children")})
	case "request":
		must[json.RawMessage](s.node, name, d.Input)
	case "keep-batches":
		s.setQueueMetadata(m{jsapi.MetaBatchKeep: d.CmdArgs[0].Vals[0]})
	case "after":
		var duration time.Duration
		d.ScanArgs(t, "d", &duration)
		pass(duration)
	case "disturb":
		s.disturb()
	case "leftovers":
		s.wantBatchesForgotten()
		return "none"
	default:
		d.Fatalf(t, "unknown command %q", d.Cmd)
	}
	return ""
}

func (s *transcript) delivery(name string) sent {
	job, ok := s.deliveries[name]
	if !ok {
		s.T.Fatalf("%q has not been delivered", name)
	}
	return job
}

// jobHeader returns the name and the value of the header that an argument of publish stands for.
func (s *transcript) jobHeader(key, value string) []string {
	switch key {
	case "parent":
		return []string{hdrParent, s.delivery(value).Reply}
	case "msg-id":
		return []string{jsapi.HdrMsgID, value}
	}
	return []string{"Holdfast-" + http.CanonicalHeaderKey(key), value}
}

func (s *transcript) publishJob(name string, args []datadriven.CmdArg) (out string) {
	var kv []string
	positions, during := 0, func(f func()) { f() }
	for _, arg := range args {
		switch arg.Key {
		case "replan":
			during = s.Replan
		case "positions":
			arg.Scan(s.T, 0, &positions)
		default:
			kv = append(kv, s.jobHeader(arg.Key, strings.Join(arg.Vals, ","))...)
		}
	}
	for i := range max(positions, 1) {
		h := header(kv...)
		if positions > 0 {
			h = header(append(kv, hdrPosition, strconv.Itoa(i))...)
		}
		var inbox string
		during(func() { inbox = s.Publish("s.a", h, name) })
		out = s.describeAck(inbox, name)
	}
	return out
}

func (s *transcript) publishAtomically(input string) string {
	var messages [][]string
	for line := range strings.Lines(input) {
		var kv []string
		for arg := range strings.FieldsSeq(line) {
			key, value, _ := strings.Cut(arg, "=")
			kv = append(kv, s.jobHeader(key, value)...)
		}
		messages = append(messages, kv)
	}
	return s.describeAck(s.Atomically(messages...), "x")
}

func (s *transcript) describeAck(inbox, name string) string {
	var ack struct {
		Seq       uint64
		Duplicate bool
		Error     *jsapi.Error
	}
	s.decodeReply(inbox, &ack)
	switch {
	case ack.Error != nil:
		return describeError(ack.Error)
	case ack.Duplicate:
		return "duplicate of " + s.describeJob(ack.Seq)
	}
	s.names[ack.Seq], s.seqs[name] = name, ack.Seq
	return fmt.Sprint("job ", ack.Seq)
}

func (s *transcript) fetchJobs(t *testing.T, d *datadriven.TestData) string {
	const all = 100
	delivered := s.Fetch(all)
	var out []string
	for i, seq := range s.Seqs(delivered) {
		name := delivered[i].Body
		s.names[seq], s.seqs[name], s.deliveries[name] = name, seq, delivered[i]
		out = append(out, s.describeJob(seq))
	}
	var alias string
	if d.MaybeScanArgs(t, "as", &alias) {
		s.deliveries[alias] = delivered[0]
	}
	return strings.Join(out, "\n")
}

func (s *transcript) describeResults(batch string) string {
	var page jsapi.JobResultsResponse
	s.decodeReply(s.sendJobCall("RESULTS", fmt.Sprintf(`{"batch":%q}`, batch)), &page)
	if page.Error != nil {
		return describeError(page.Error)
	}
	var out strings.Builder
	for _, r := range page.Results {
		line := fmt.Sprintf("%d: %s %s %s %s %s", r.Position, s.describeJob(r.Seq), r.State, r.Result, r.Reason, r.Error)
		fmt.Fprintln(&out, strings.Join(strings.Fields(line), " "))
	}
	fmt.Fprintf(&out, "pending=%d", page.Pending)
	return out.String()
}

func (s *transcript) describeJob(seq uint64) string {
	return fmt.Sprintf("%s (job %d)", s.names[seq], seq)
}

func describeError(err *jsapi.Error) string {
	return fmt.Sprintf("error %d: %s", err.ErrCode, err.Description)
}

func (s *transcript) decodeReply(inbox string, into any) {
	body := s.Reply(inbox).Body
	if err := json.Unmarshal([]byte(body), into); err != nil {
		s.T.Fatalf("reply %q: %v", body, err)
	}
}
