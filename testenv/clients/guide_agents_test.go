package clients

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

const agentExamples = "../../docs/examples/agents"

func TestAgentGuideQuotesItsExamples(t *testing.T) {
	t.Parallel()
	quotesExamples(t, "agents.md", agentExamples)
	var code string
	for _, name := range []string{"support.py", "support_openai.py", "try_support.py", "index.html"} {
		code += readPage(t, "docs/examples/agents/"+name)
	}
	for _, block := range regexp.MustCompile("(?s)```(?:python|js)\n(.*?)```").FindAllStringSubmatch(readPage(t, "docs/guide/agents.md"), -1) {
		for part := range strings.SplitSeq(block[1], "\n\n") {
			checkOrder(t, code, part)
		}
	}
}

// chatScript sends two prompts to the guide's chat, and approves only the first refund.
const chatScript = `
import time
from support import chat, queue

job = chat.enqueue([])
for approved in True, False:
    job.send("prompts", "Refund my last order.")
    while not (asks := list(queue.asks())):
        time.sleep(0.05)
    asks[0].answer(approved)
while len(rounds := job.info().args["rounds"]) < 2:
    time.sleep(0.05)
print(*(messages[3]["parts"][0]["content"] for messages in rounds), sep="\n")
`

func TestAgentGuide(t *testing.T) {
	t.Parallel()
	node := newNodeProject(t, agentExamples)
	node.succeeds(t, "npx", "tsc", "--strict", "--module", "nodenext", "--types", "node", "--skipLibCheck", "support.ts")
	venv := newVenv(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "pydantic-ai,openai-agents", "fastapi", "uvicorn")
	newProject := func(t *testing.T) pythonProject {
		return pythonProject{cluster: startCluster(t, 1), dir: node.dir, venv: venv}
	}
	t.Run("Pydantic AI", func(t *testing.T) { newProject(t).testSupportPage(t) })
	t.Run("Agents SDK", func(t *testing.T) {
		p := newProject(t)
		p.approvesOneRefund(t, p.tool(t, "holdfast-mq", "support_openai"))
	})
	t.Run("AI SDK", func(t *testing.T) { node.server.approvesOneRefund(t, node.command(t, "node", "support.js")) })
}

func (p pythonProject) testSupportPage(t *testing.T) {
	chromium, err := exec.LookPath("chromium")
	check(t, err)
	gateway, port := fmt.Sprint("127.0.0.1:", reservePort(t)), strconv.Itoa(reservePort(t))
	p.env = []string{"GATEWAY_URL=http://" + gateway, "HOLDFAST_LINK_SECRET=" + linkSecret, "CHROMIUM=" + chromium}
	p.prints(t, "refunding order 0\n", "python", "try_support.py")
	startLogging(t, p.command(t, filepath.Join(p.bin, "holdfast"), "http", "--listen", gateway), "Listening on")
	workerLog := startLogging(t, p.tool(t, "holdfast-mq", "support"), "")
	startLogging(t, p.tool(t, "uvicorn", "support:app", "--port", port), "Uvicorn running")

	browser := p.command(t, "node", "console/agent.mjs", "http://127.0.0.1:"+port+"/")
	browser.Env = append(browser.Env, "TMPDIR="+os.TempDir()) // the path of Chromium's socket must be short
	browser.Cancel = func() error { return browser.Process.Signal(syscall.SIGTERM) }
	succeed(t, browser)
	checkOrder(t, succeed(t, p.tool(t, "python", "-c", chatScript)), "Order 17 is refunded.", "denied")
	if got := strings.Count(workerLog(), "refunding order 17"); got != 2 {
		t.Errorf("%d refunds were made, want one for the page and one for the chat", got)
	}
}

// refundingModel serves Chat Completions. It calls the tool refund, and replies with a text once it has the tool's result.
func refundingModel(w http.ResponseWriter, r *http.Request) {
	const reply = `{"id":"c","model":"m","created":1,"choices":[{"index":0,"message":{"role":"assistant",%s},` +
		`"finish_reason":%q}]}`
	content, reason := `"tool_calls":[{"id":"call-1","type":"function",`+
		`"function":{"name":"refund","arguments":"{\"order\":17}"}}]`, "tool_calls"
	if request, _ := io.ReadAll(r.Body); strings.Contains(string(request), "Order 17 is refunded.") {
		content, reason = `"content":"The money is on its way."`, "stop"
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = fmt.Fprintf(w, reply, content, reason)
}

// approvesOneRefund starts a worker whose agent uses refundingModel, and approves its tool with the command.
func (c cluster) approvesOneRefund(t *testing.T, worker *exec.Cmd) {
	model := httptest.NewServer(http.HandlerFunc(refundingModel))
	t.Cleanup(model.Close)
	worker.Env = append(worker.Env, "OPENAI_API_KEY=test", "OPENAI_BASE_URL="+model.URL, "OPENAI_AGENTS_DISABLE_TRACING=1")
	c.holdfast(t, "queue", "add", "SUPPORT")
	workerLog := startLogging(t, worker, "")
	c.holdfast(t, "job", "add", "SUPPORT", "support", `{"prompt":"Refund my last order."}`)
	c.awaitOutput(t, "job asks SUPPORT", "refund")
	id := regexp.MustCompile(`\b1-\w{16,}`).FindString(c.holdfast(t, "job", "asks", "SUPPORT"))
	c.holdfast(t, "job", "answer", "SUPPORT", id, "true")
	checkOrder(t, c.holdfast(t, "job", "wait", "SUPPORT", "1", "--result"), "The money is on its way.")
	if got := strings.Count(workerLog(), "refunding order 17"); got != 1 {
		t.Errorf("%d refunds were made, want one", got)
	}
}
