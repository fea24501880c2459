package queue

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
)

// confirm asks whether to do something that cannot be undone. action is a phrase such as "delete queue A".
func (c *client) confirm(ctx context.Context, action string) error {
	needsForce := fmt.Errorf("this would %s; nothing was changed. Add --force to confirm without a terminal", action)
	if c.Terminal == nil {
		return needsForce
	}
	_, _ = fmt.Fprintf(c.Stderr, "This will %s. It cannot be undone. Continue? [y/N] ", natsclient.Printable(action))
	answers := make(chan string, 1)
	go func() { // a read cannot be interrupted, so after a signal this ends with the process
		answer, _ := bufio.NewReader(c.Terminal).ReadString('\n')
		answers <- answer
	}()
	select {
	case <-ctx.Done():
		line(c.Stderr, "")
		return context.Cause(ctx)
	case answer := <-answers:
		switch {
		case answer == "": // the end of the input, as from /dev/null
			line(c.Stderr, "")
			return needsForce
		case !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))):
			return errors.New("not confirmed; nothing was changed")
		}
		return nil
	}
}
