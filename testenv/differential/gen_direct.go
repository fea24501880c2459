package differential

import (
	"encoding/json"
	"maps"
	"math"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	longAgo = "2001-01-01T00:00:00Z"
	farOff  = "2095-01-01T00:00:00Z"
)

// storedTime is the time of a message in the headers of a direct get.
var storedTime = regexp.MustCompile(`(` + jsapi.HdrTimeStamp + `: )[0-9TZ:.-]+`)

// directGet reads a stream in several ways. It mostly turns allow_direct on first, and now and then off.
func (g *generator) directGet() Script {
	name := g.stream()
	if name == "" {
		return nil
	}
	cfg := g.w.streams[name].info.Config
	if cfg.AllowDirect && !g.chance(5) {
		var ops Script
		for range 6 {
			op := pick(g, g.directOne, g.directBatch, g.directLasts)(name)
			if g.chance(15) {
				op = g.directBad(name)
			}
			op.Header = g.level()
			ops = append(ops, op)
		}
		return ops
	}
	cfg.AllowDirect = !cfg.AllowDirect
	body, err := json.Marshal(cfg)
	if err != nil {
		panic("differential: " + err.Error())
	}
	get := g.directOne(name)
	get.Kind = Maybe
	return Script{{Kind: Call, Subject: api("STREAM.UPDATE", name), Body: string(body), Streams: []string{name}}, get}
}

func (g *generator) directOne(name string) Op {
	if g.chance(25) {
		return Op{
			Kind: Call, Subject: api("DIRECT.GET", name, pick(g, g.filter(name), g.subject())),
			Body: pick(g, "", "", "{}", `{"no_hdr":true}`, `{"max_bytes":1}`),
		}
	}
	f := g.directStart(name)
	if g.chance(25) {
		f = fields{"last_by_subj": pick(g, g.filter(name), g.subject())}
	}
	g.sometimes(f, fields{"no_hdr": true}, fields{"max_bytes": 1}, fields{"up_to_seq": 1}, fields{"unknown": 1})
	return Op{Kind: Call, Subject: api("DIRECT.GET", name), Body: f.json()}
}

// directStart says where a search begins.
func (g *generator) directStart(name string) fields {
	seq, filter, at := json.Number(g.sequence(name)), g.filter(name), pick(g, longAgo, longAgo, farOff)
	return pick(g, fields{"seq": seq}, fields{"seq": seq}, fields{"next_by_subj": filter},
		fields{"seq": seq, "next_by_subj": filter},
		fields{"start_time": at}, fields{"start_time": at, "next_by_subj": filter})
}

// sometimes adds each of the options to one request in five.
func (g *generator) sometimes(f fields, options ...fields) {
	for _, o := range options {
		if g.chance(20) {
			maps.Copy(f, o)
		}
	}
}

func (g *generator) directBatch(name string) Op {
	f := g.directStart(name)
	f["batch"] = pick(g, 1, 2, 3, 100, 100, -1)
	g.sometimes(f, fields{"max_bytes": pick(g, 1, 40, 200, -1)}, fields{"no_hdr": true})
	return Op{Kind: Pull, Subject: api("DIRECT.GET", name), Body: f.json(), Batch: math.MaxInt32}
}

func (g *generator) directLasts(name string) Op {
	f := fields{"multi_last": pick(g, []string{">"}, []string{g.filter(name)}, []string{g.filter(name), g.filter(name)})}
	g.sometimes(f, fields{"batch": pick(g, 1, 2, -1)}, fields{"max_bytes": pick(g, 1, 40, -1)}, fields{"no_hdr": true},
		fields{"seq": json.Number(g.sequence(name))}, fields{"up_to_seq": json.Number(g.sequence(name))},
		fields{"up_to_time": pick(g, longAgo, farOff)})
	return Op{Kind: Pull, Subject: api("DIRECT.GET", name), Body: f.json(), Batch: math.MaxInt32}
}

func (g *generator) directBad(name string) Op {
	body := pick(g, "", "{}", "x", "null", `{"seq":"1"}`, `{"seq":-1}`, `{"batch":2}`, `{"multi_last":[]}`,
		`{"seq":1,"last_by_subj":"x"}`, `{"seq":1,"start_time":"`+longAgo+`"}`, `{"last_by_subj":"x","next_by_subj":"y"}`,
		`{"last_by_subj":"x","start_time":"`+longAgo+`"}`, `{"last_by_subj":"x","batch":1}`, `{"last_by_subj":"a..b"}`,
		`{"last_by_subj":"x","multi_last":["y"]}`, `{"next_by_subj":"x","multi_last":["y"]}`, `{"up_to_seq":1}`,
		`{"seq":1,"up_to_seq":1,"up_to_time":"`+farOff+`"}`)
	return Op{Kind: Call, Subject: pick(g, api("DIRECT.GET", name), api("DIRECT.GET", name, "x")), Body: body}
}

// namedCall matches the error that names an API call which Holdfast does not have, whatever JetStream replies.
func namedCall(_ *runner, d *Diff, op *Op) bool {
	name, ok := strings.CutPrefix(op.Subject, apiPrefix)
	if !ok {
		return false
	}
	switch req, known := jsapi.ParseRequest(jsapi.DefaultPrefix, op.Subject); {
	case !known:
	case req.Verb >= jsapi.VerbStreamPeerRemove:
		name = req.Verb.String()
	default:
		return false
	}
	extraMessage := d.Path == "message 1" && d.Want == absent
	return (d.Path == "error" || extraMessage) &&
		strings.Contains(d.Got, name) && strings.Contains(d.Got, " is not supported by this version of Holdfast")
}

// malformedHeader matches a direct get or a headers_only delivery of a message whose header block lacks the version or
// the end.
func malformedHeader(_ *runner, d *Diff, op *Op) bool {
	added := jsapi.HdrMsgSize + ": "
	if strings.HasPrefix(op.Subject, apiPrefix+"DIRECT.GET.") {
		added = jsapi.HdrStream + ": "
	}
	stored, want, _ := strings.Cut(d.Want, added)
	_, got, found := strings.Cut(d.Got, added)
	return d.Path == "header" && found && want == got &&
		(!strings.HasPrefix(stored, `"NATS/1.0`) || !strings.HasSuffix(stored, `\r\n`))
}

// resetWithoutStream matches the error for a consumer reset in a stream that does not exist.
func resetWithoutStream(_ *runner, d *Diff, op *Op) bool {
	return d.Path == "message 1" && d.Want == absent && strings.HasPrefix(op.Subject, apiPrefix+"CONSUMER.RESET.") &&
		strings.Contains(d.Got, `"err_code":10059`)
}

// statusLostWithStream matches the status of a waiting pull that JetStream has dropped while it deleted the stream.
func statusLostWithStream(_ *runner, d *Diff, op *Op) bool {
	return d.Want == absent && strings.HasPrefix(op.Subject, apiPrefix+"STREAM.DELETE.") &&
		strings.HasPrefix(d.What, "inbox of step ") && strings.Contains(d.Got, "409 Consumer Deleted")
}
