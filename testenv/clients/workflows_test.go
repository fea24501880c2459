package clients

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
)

// outboxProgram surrounds the outbox guide's function.
const outboxProgram = `
import sys, time, psycopg
from holdfast_mq import Holdfast

queue = Holdfast().queue("ORDERS")

@queue.task("ship")
def ship(number: int) -> str:
    return f"shipped {number}"

%s
with psycopg.connect(sys.argv[1]) as db:
    place_order(db, 8, "desk")
    while db.execute("SELECT FROM holdfast_outbox").rowcount:
        time.sleep(0.05)
with queue.worker():
    print(ship.handle(id="ship-8").result())
`

// The commands of the outbox guide work from top to bottom. Its function in Python then uses their tables.
func TestOutboxGuide(t *testing.T) {
	t.Parallel()
	c, db := startCluster(t, 1), startPostgres(t)
	const guide = "docs/guide/outbox.md"
	checkOrder(t, c.runGuide(t, guide, "DATABASE_URL="+db.URL(), "MORE_PATH="+db.Bin),
		"COMMIT", "ship-7", "order 7", "Stopped after relaying 1 row")
	c.holdfast(t, "job", "cancel", "ORDERS", "ship-7")
	c.start(t, nil, "outbox", "--postgres", db.URL())
	c.env = []string{"PYTHONPATH=../../clients/python/src"}
	program := fmt.Sprintf(outboxProgram, onlyBlock(t, guide, "python"))
	checkOrder(t, c.run(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "-c", program, db.URL()), "shipped 8")
}

// sumScript hangs at the child HANG_AT.
const sumScript = `
n=$(cat)
case $JOB_SUBJECT/$JOB_PROGRESS in
q.square/)
  echo $((n * n)) ;;
q.sum/)
  for i in $(seq "$n"); do
    nats publish --quiet --jetstream q.square "$i" -H "Holdfast-Id:square-$i" -H Holdfast-Batch:squares
    if [ "$i" = "$HANG_AT" ]; then echo hanging >&2; exec sleep 600; fi
  done
  printf 'wait squares\nprogress ask\n' >&3 ;;
q.sum/ask)
  nats publish --quiet --jetstream q.approve '' -H Holdfast-Id:approval -H Holdfast-Batch:approval -H Holdfast-Delay:forever
  printf 'wait approval\nprogress add\n' >&3 ;;
q.sum/add)
  for i in $(seq "$n"); do
    square=$(holdfast job wait Q "square-$i" --result)
    sum=$((${sum:-0} + square))
  done
  echo "$sum, approved by $(holdfast job wait Q approval --result)" ;;
esac`

// A script publishes children, waits for them and for an approval, and adds up their results. Its worker is killed during
// the first step, and the approval is given in a cluster that is restored from a backup.
func TestStepsSurviveAKillAndARestore(t *testing.T) {
	t.Parallel()
	children := 10
	if os.Getenv("SOAK") == "1" {
		children = 100
	}
	work := []string{"work", "Q", "--", "sh", "-ec", sumScript}
	old, dir := startCluster(t, 3), t.TempDir()
	old.holdfast(t, "queue", "add", "Q", "--ack-wait", "2s", "--retry-base", "0s", "--max-deliver", "unlimited")
	old.run(t, filepath.Join(old.bin, "nats"), "publish", "--jetstream", "q.sum", strconv.Itoa(children))
	killed := old.start(t, []string{fmt.Sprint("HANG_AT=", children/2)}, work...)
	awaitLog(t, killed, "hanging")
	check(t, killed.Kill())
	second := old.start(t, nil, work...)
	old.awaitOutput(t, "job info Q 1 --json", `"state": "waiting"`, `"progress": "add"`)

	backup := filepath.Join(dir, "backup")
	old.holdfast(t, "backup", backup, "--admin", old.Nodes[0].Admin)
	check(t, second.Kill())
	check(t, old.KillAll())
	old.holdfast(t, "restore", backup, "--data-dir", filepath.Join(dir, "n1"), "--node-id", "n1")
	c := startClusterIn(t, dir, 3)

	c.start(t, nil, work...)
	c.awaitOutput(t, "job info Q 1 --json", `"state": "waiting"`, `"progress": "add"`, `"reason": "ack_wait"`)
	c.awaitOutput(t, "job info Q --batch squares", fmt.Sprintf("0 pending, %d done, 0 failed", children))
	c.holdfast(t, "job", "finish", "Q", "approval", "--result", "Ada")
	checkOrder(t, c.holdfast(t, "job", "wait", "Q", "1", "--result"),
		fmt.Sprintf("%d, approved by Ada\n", children*(children+1)*(2*children+1)/6))
	c.awaitOutput(t, "queue info Q", fmt.Sprintf(" %d records in Q_HISTORY", children+2))
}

// receiver follows the function of the workers' guide.
const receiver = `
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
createServer(async (request, response) => {
  const body = await buffer(request);
  response.statusCode = verify(request.headers, body, process.env.SECRET) ? 200 : 422;
  response.end("checked " + body);
}).listen(process.env.PORT, "127.0.0.1", () => console.log("listening"));`

// The documented check accepts the signature of the right secret, also beside another, and no other.
func TestWebhookGuide(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/guide/workers.md")
	check(t, err)
	_, verify, _ := strings.Cut(string(page), "```js\n")
	verify, _, _ = strings.Cut(verify, "```")
	ports := freeport.New(t)
	port, err := ports.Reserve()
	check(t, err)
	t.Cleanup(func() { ports.Release(port) })

	c := startCluster(t, 1)
	right, wrong := strings.TrimSpace(c.holdfast(t, "secret", "new")), c.holdfast(t, "secret", "new")
	env := []string{"SECRET=" + right, fmt.Sprint("PORT=", port)}
	awaitLog(t, startChild(t, env, "node", "--input-type=module", "--eval", verify+receiver), "listening")
	for i, tc := range [][2]string{{right, "done"}, {wrong + right, "done"}, {wrong, "dead"}, {"", "dead"}} {
		queue := fmt.Sprint("Q", i)
		c.holdfast(t, "queue", "add", queue)
		_, err := connect(t, c.url).Publish(bounded(t), strings.ToLower(queue)+".a", []byte("caf\xe9"))
		check(t, err)
		c.start(t, []string{"HOLDFAST_WEBHOOK_SECRET=" + tc[0]}, "work", queue, "--url", fmt.Sprint("http://127.0.0.1:", port))
		c.awaitOutput(t, "job info "+queue+" 1 --json", `"state": "`+tc[1]+`"`)
	}
}
