package suite

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A way is one means by which an operator acts on a job.
type way struct {
	name    string
	applies func(*member) bool
	use     func(*operator, *member) answer
	// reach returns the jobs that a cancel may end, apart from those that end with an ancestor.
	reach func(target *member, all family) family
	// children is set for a cancel that includes the descendants.
	children bool
}

// An answer is all that an operator is told about an action.
type answer struct {
	text   string
	failed bool
}

func waysTo(verb string) []way {
	switch verb {
	case "cancel":
		return slices.Concat(singleCancels(), bulkCancels())
	case "redrive":
		return slices.Concat(singleRedrives(), bulkRedrives(), taskRedrives())
	case "undo":
		return undoneRemovals()
	case "skip":
		return skips()
	case "forget":
		return forgets()
	case "replace":
		return replacements()
	}
	return overrides()
}

func singleCancels() []way {
	ways := []way{
		{name: "a handle", children: true, use: func(o *operator, m *member) answer {
			return o.library(object{"do": "cancel", "seq": m.Seq})
		}},
		{name: "job cancel --children", children: true, use: func(o *operator, m *member) answer {
			return o.command("job cancel", m.Seq, "--by-seq", "--children")
		}},
		{name: "the console, with children", children: true, use: func(o *operator, m *member) answer {
			return o.post("cancel-job", object{"seq": fmt.Sprint(m.Seq), "children": true})
		}},
		{name: "the console", use: func(o *operator, m *member) answer {
			return o.post("cancel-job", object{"seq": fmt.Sprint(m.Seq)})
		}},
		{name: "the console, as a message", use: func(o *operator, m *member) answer {
			reply := o.post("cancel", object{"seq": fmt.Sprint(m.Seq)})
			if strings.Contains(reply.text, `"changed":1`) {
				o.deletedJobs = append(o.deletedJobs, m.Seq)
			}
			return reply
		}},
		{name: "job cancel --no-children", use: func(o *operator, m *member) answer {
			return o.command("job cancel", m.Seq, "--by-seq", "--no-children")
		}},
		{name: "queue cancel --no-children", use: func(o *operator, m *member) answer {
			return o.command("queue cancel", "--seq", m.Seq, "--force", "--no-children")
		}},
		{name: "job cancel --all", use: func(o *operator, m *member) answer {
			return o.command("job cancel", "--all", "--search", m.name+`"`, "--force", "--no-children")
		}},
		{name: "the console's matches, with children", children: true, use: func(o *operator, m *member) answer {
			return o.post("matches", object{"action": "cancel", "seqs": list{m.Seq}, "children": true})
		}},
		{name: "the console's matches", use: func(o *operator, m *member) answer {
			return o.post("matches", object{"action": "cancel", "seqs": list{m.Seq}})
		}},
	}
	for i := range ways {
		w := &ways[i]
		w.applies, w.reach = (*member).isLive, func(m *member, _ family) family { return family{m}.filter((*member).isCancelled) }
		if w.children {
			w.applies = (*member).isUnfinished
			w.reach = func(m *member, _ family) family {
				return m.withDescendants().filter(func(other *member) bool { return other != m || m.isCancelled() })
			}
		}
	}
	return ways
}

func bulkCancels() []way {
	isLiveChild := func(m *member) bool { return m.isLive() && m.parent != nil }
	batch := func(m *member, all family) family {
		return all.filter(func(other *member) bool { return slices.Equal(other.Batches, m.Batches) })
	}
	return []way{
		{name: "job cancel --batch", applies: isLiveChild, reach: batch, use: func(o *operator, m *member) answer {
			return o.command("job cancel", "--batch", m.Batches[0], "--no-children")
		}},
		{name: "the console's batch", applies: isLiveChild, reach: batch, use: func(o *operator, m *member) answer {
			return o.post("cancel-batch", object{"batch": m.Batches[0]})
		}},
		{
			name: "a library's cancel", applies: (*member).isLive,
			reach: func(m *member, all family) family {
				return all.filter(func(other *member) bool { return other.task == m.task && other.isCancelled() })
			},
			use: func(o *operator, m *member) answer { return o.manage("cancel", object{"task": m.task}) },
		},
		{name: "queue cancel --dead", applies: (*member).hasLetter, use: func(o *operator, m *member) answer {
			o.deleted = append(o.deleted, m.DeadSeq)
			return o.command("queue cancel", "--dead", "--seq", m.DeadSeq, "--force")
		}},
	}
}

func forLetters(ways ...way) []way {
	for i := range ways {
		ways[i].applies = (*member).hasLetter
	}
	return ways
}

const (
	byHandle    = "a handle"
	bySelection = "the console's selection"
)

func singleRedrives() []way {
	return forLetters(
		way{name: byHandle, use: func(o *operator, m *member) answer {
			return o.library(object{"do": "redrive", "seq": m.Seq})
		}},
		way{name: "job rerun", use: func(o *operator, m *member) answer {
			return o.command("job rerun", m.Seq, "--by-seq")
		}},
		way{name: "queue redrive --seq", use: func(o *operator, m *member) answer {
			return o.command("queue redrive", "--seq", m.DeadSeq)
		}},
		way{name: "the console", use: func(o *operator, m *member) answer {
			return o.post("redrive", object{"seq": fmt.Sprint(m.DeadSeq)})
		}},
	)
}

// bulkRedrives returns the ways that redrive every dead job.
func bulkRedrives() []way {
	return forLetters(
		way{name: "queue redrive", use: func(o *operator, _ *member) answer { return o.command("queue redrive") }},
		way{name: "a library's queue", use: func(o *operator, _ *member) answer { return o.manage("redrive", object{}) }},
		way{name: "the console, for all", use: func(o *operator, _ *member) answer { return o.post("redrive", nil) }},
		way{name: bySelection, use: func(o *operator, _ *member) answer {
			var letters []uint64
			for _, m := range o.snapshot().filter((*member).hasLetter) {
				letters = append(letters, m.DeadSeq)
			}
			slices.Sort(letters)
			return o.post("redrive", object{"seqs": letters})
		}},
	)
}

func taskRedrives() []way {
	return forLetters(
		way{name: "queue redrive --filter", use: func(o *operator, m *member) answer {
			return o.command("queue redrive", "--filter", m.Subject)
		}},
		way{name: "a library's queue, for a task", use: func(o *operator, m *member) answer {
			return o.manage("redrive", object{"task": m.task})
		}},
	)
}

func skips() []way {
	const result = `"skipped"`
	return forLetters(
		way{name: "job skip", use: func(o *operator, m *member) answer {
			o.skipped[m.id()] = true
			return o.command("job skip", m.Seq, "--by-seq", "--result", result)
		}},
		way{name: "the console", use: func(o *operator, m *member) answer {
			o.skipped[m.id()] = true
			return o.post("skip", object{"seq": fmt.Sprint(m.Seq), "result": result})
		}},
	)
}

func forgets() []way {
	isWaiting := func(m *member) bool { return m.Journal != nil && m.isLive() && m.State != jsapi.JobRunning }
	isDead := func(m *member) bool { return m.Journal != nil && m.hasLetter() }
	return []way{
		{name: "job forget", applies: isWaiting, use: func(o *operator, m *member) answer {
			return o.command("job forget", m.Seq, o.forget(m), "--by-seq")
		}},
		{name: "the console", applies: isWaiting, use: func(o *operator, m *member) answer {
			return o.post("forget", object{"seq": fmt.Sprint(m.Seq), "forget": o.forget(m)})
		}},
		{name: "queue redrive --forget", applies: isDead, use: func(o *operator, m *member) answer {
			return o.command("queue redrive", "--seq", m.DeadSeq, "--forget", o.forget(m))
		}},
		{name: "the console's redrive", applies: isDead, use: func(o *operator, m *member) answer {
			return o.post("redrive", object{"seq": fmt.Sprint(m.DeadSeq), "job": fmt.Sprint(m.Seq), "forget": o.forget(m)})
		}},
	}
}

func overrides() (ways []way) {
	for _, option := range []string{"force", "restart"} {
		allow := func(o *operator, m *member) {
			o.overridden = true
			if option == "restart" {
				o.forgotten = append(o.forgotten, m.name)
			}
		}
		ways = append(ways,
			way{name: "queue redrive --" + option, use: func(o *operator, m *member) answer {
				allow(o, m)
				return o.command("queue redrive", "--seq", m.DeadSeq, "--"+option)
			}},
			way{name: "the console, with " + option, use: func(o *operator, m *member) answer {
				allow(o, m)
				return o.post("redrive", object{"seq": fmt.Sprint(m.DeadSeq), option: true})
			}})
	}
	return forLetters(ways...)
}

// replacements returns the ways to enqueue a job's code again under its unique name. The new job is a root.
func replacements() []way {
	isReplaceable := func(m *member) bool { return m.isLive() && m.unique != "" }
	return []way{
		{name: "an enqueue", applies: isReplaceable, use: func(o *operator, m *member) answer {
			return o.enqueueRoot(m.task, m.code, m.unique)
		}},
		{name: "job add", applies: isReplaceable, use: func(o *operator, m *member) answer {
			args := o.cast(o.nextRoot(), m.code, m.unique)
			return o.command("job add", m.task, encode(o.t, args), "--debounce", m.unique, "--delay", "1ms")
		}},
	}
}

func (o *operator) nextRoot() string {
	o.roots++
	return fmt.Sprintf("%s/%c", o.prefix, 'A'+o.roots-1)
}

func (o *operator) enqueueRoot(task string, code plot, unique string) answer {
	options := object{}
	if unique != "" {
		options["debounce"] = object{"name": unique, "delay_ms": 1}
	}
	return o.library(object{"do": "enqueue", "task": task, "args": o.cast(o.nextRoot(), code, unique), "options": options})
}

// savedCall returns the place of a step that a job has run, or of a map that it has begun.
func (o *operator) savedCall(m *member, random *rand.Rand) string {
	places := []string{"0"}
	for _, place := range slices.Sorted(maps.Keys(m.code.calls())) {
		name := m.name + "/" + place
		began := slices.ContainsFunc(m.children, func(child *member) bool { return child.mapName() == name })
		o.locked(func() {
			if began || slices.ContainsFunc(o.executions[name], func(e *execution) bool { return e.saved }) {
				places = append(places, place)
			}
		})
	}
	return pick(random, places...)
}

// forget allows the chosen call of a job to run again, and returns its place.
func (o *operator) forget(m *member) string {
	o.forgotten = append(o.forgotten, m.name+"/"+m.step)
	o.overridden = o.overridden || m.code.calls()[m.step].children != nil
	o.note("the call to forget is %s", m.step)
	return m.step
}

// library makes a call. The answer includes the warnings that name the queue.
func (o *operator) library(command object) answer {
	before := len(o.caller.logged())
	value, err := o.caller.outcome(command, object{"queue": o.name})
	reply := answer{text: string(value)}
	if err != nil {
		reply = answer{text: err.Message, failed: true}
	}
	for warning := range strings.Lines(o.caller.logged()[before:]) {
		if match("", warning, `\b`+o.name+`\b`) == nil {
			reply.text += " " + warning
		}
	}
	return reply
}

func (o *operator) manage(call string, with object) answer {
	return o.library(object{"do": "manage", "call": call, "with": with})
}

func (o *operator) command(name string, args ...any) answer {
	words := append(strings.Fields(name), o.name)
	for _, arg := range args {
		words = append(words, fmt.Sprint(arg))
	}
	cmd := exec.CommandContext(bounded(o.t), binary, words...)
	cmd.Env = []string{"NATS_URL=" + o.url}
	out, err := cmd.CombinedOutput()
	return answer{text: string(out), failed: err != nil}
}

func (o *operator) post(route string, fields object) answer {
	action := object{"account": "$G", "stream": o.name}
	maps.Copy(action, fields)
	body := strings.NewReader(encode(o.t, action))
	response, err := probes.Post("http://"+shared.Nodes[0].Admin+"/console/api/"+route, "application/json", body)
	check(o.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	check(o.t, err)
	return answer{text: string(text), failed: response.StatusCode != http.StatusOK}
}
