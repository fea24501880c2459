package natsclient

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Print writes a result: as JSON, or by calling text with a writer that aligns columns separated by tabs.
func (c *Client) Print(result any, text func(io.Writer)) error {
	if c.Flags.JSON {
		return writeJSON(c.Stdout, result)
	}
	w := tabwriter.NewWriter(c.Stdout, 0, 0, 2, ' ', 0)
	text(w)
	return w.Flush()
}

// writeJSON also escapes the invisible characters above U+001F, which encoding/json leaves as they are.
func writeJSON(w io.Writer, v any) error {
	var plain bytes.Buffer
	encoder := json.NewEncoder(&plain)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return err
	}
	var out []byte
	for _, r := range plain.String() {
		if r == '\n' || strconv.IsGraphic(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	_, err := w.Write(out)
	return err
}

// CommandLine returns a command for the same server and domain as this one. It has no credentials.
func (c *Client) CommandLine(words ...string) string {
	if c.url != cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL) {
		words = append(words, "--server", WithoutSecrets(c.url))
	}
	if c.Flags.Access.Domain != "" {
		words = append(words, "--js-domain", c.Flags.Access.Domain)
	}
	if prefix := c.Flags.Access.InboxPrefix; prefix+"." != nats.InboxPrefix {
		words = append(words, "--inbox-prefix", prefix)
	}
	for i, word := range words {
		words[i] = shell.Quote(word)
	}
	return strings.Join(words, " ")
}

// Confirm asks whether to do something that cannot be undone. action is a phrase such as "delete queue A".
func (c *Client) Confirm(ctx context.Context, action string) error {
	return c.ask(ctx, action, " It cannot be undone.")
}

// ConfirmBulk is Confirm for a JOB.BULK, whose removal can be undone unless it is permanent.
func (c *Client) ConfirmBulk(ctx context.Context, action string, req *jsapi.JobBulkRequest) error {
	if req.Removal == nil || req.Removal.Permanent {
		return c.Confirm(ctx, action)
	}
	return c.ask(ctx, action, "")
}

func (c *Client) ask(ctx context.Context, action, warning string) error {
	needsForce := fmt.Errorf("this would %s; nothing was changed. Add --force to confirm without a terminal", action)
	if c.Terminal == nil {
		return needsForce
	}
	_, _ = fmt.Fprintf(c.Stderr, "This will %s.%s Continue? [y/N] ", Printable(action), warning)
	answers := make(chan string, 1)
	go func() { // a read cannot be interrupted, so after a signal this ends with the process
		answer, _ := bufio.NewReader(c.Terminal).ReadString('\n')
		answers <- answer
	}()
	select {
	case <-ctx.Done():
		Line(c.Stderr, "")
		return context.Cause(ctx)
	case answer := <-answers:
		switch {
		case answer == "": // the end of the input, as from /dev/null
			Line(c.Stderr, "")
			return needsForce
		case !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))):
			return errors.New("not confirmed; nothing was changed")
		}
		return nil
	}
}
