package operate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/verify"
)

// verifyProgressEvery is how often the progress of a verification is printed.
const verifyProgressEvery = 5 * time.Second

// Run compares the replicas of every group. It fails with shell.ExitCorrupt if one differs, and with shell.ExitFailed if one
// is unverified.
func (c *VerifyCmd) Run(env *shell.Env) error {
	query := url.Values{"rate": {fmt.Sprint(c.Rate)}}
	if c.Group != nil {
		query.Set("group", fmt.Sprint(*c.Group))
	}
	results, err := c.followVerification(env, query)
	if len(results) == 0 {
		return err
	}
	printed, printErr := c.Client.Print(env, results)
	if !printed {
		printErr = printVerifications(env, results)
	}
	if err := errors.Join(verificationError(results), err, printErr); err != nil || printed {
		return err
	}
	if results[0].Result == "single" {
		env.Line("Every row is readable. There is only one replica, so nothing was compared.")
	} else {
		env.Line("All replicas are equal.")
	}
	return nil
}

// followVerification prints the progress to standard error, and returns the results of the groups that have finished.
// --timeout limits each wait for a report.
func (c *VerifyCmd) followVerification(env *shell.Env, query url.Values) (results []verify.Report, err error) {
	ctx, cancel := context.WithCancelCause(env.Context)
	defer cancel(nil)
	idle := time.AfterFunc(c.Client.Timeout, func() { cancel(fmt.Errorf("no reply for %v (--timeout)", c.Client.Timeout)) })
	defer idle.Stop()
	resp, err := c.Client.Send(ctx, http.MethodPost, c.Client.Admin, "/verify?"+query.Encode())
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // the last report shows that the reply is complete
	if resp.StatusCode != http.StatusOK {
		return nil, ReplyError(resp)
	}
	var shown time.Time
	for reports := json.NewDecoder(resp.Body); ; {
		var report verify.Report
		if err := reports.Decode(&report); err != nil {
			return results, fmt.Errorf("the node at %s has not finished the verification: %w; run the command again",
				c.Client.Admin, err)
		}
		idle.Reset(c.Client.Timeout)
		switch {
		case report.Last:
			return append(results, report), nil
		case report.Result != "running":
			results, shown = append(results, report), time.Time{}
		case time.Since(shown) >= verifyProgressEvery:
			shown = time.Now()
			_, _ = fmt.Fprintln(env.Stderr, describeProgress(&report)) // the reader may be gone
		}
	}
}

func describeProgress(v *verify.Report) string {
	parts := make([]string, len(v.Replicas))
	for i, r := range v.Replicas {
		parts[i] = fmt.Sprintf("%s %d%%", r.Node, r.Percent)
		if r.Reason != "" {
			parts[i] = r.Node + " " + r.Result
		}
	}
	return fmt.Sprintf("Verifying group %d: %s", v.Group, strings.Join(parts, ", "))
}

func printVerifications(env *shell.Env, results []verify.Report) error {
	rows := [][]string{{"GROUP", "NODE", "ROWS", "CHECKSUM", "RESULT"}}
	for _, v := range results {
		for _, r := range v.Replicas {
			count, result := fmt.Sprint(r.Rows), r.Result
			if r.Reason != "" {
				count, result = "-", result+": "+r.Reason
			}
			rows = append(rows, []string{fmt.Sprint(v.Group), r.Node, count, shell.Dash(r.Checksum), result})
		}
	}
	err := env.Table(rows)
	env.Line("")
	for _, v := range results {
		for _, warning := range v.Warnings {
			env.Line("Warning: %s.", warning)
		}
	}
	return err
}

// verificationError names the replicas that differ or, if none does, the groups with an unverified replica.
func verificationError(results []verify.Report) error {
	var differing, unverified []string
	for _, v := range results {
		if v.Result == "unverified" {
			unverified = append(unverified, fmt.Sprint("group ", v.Group))
		}
		for _, r := range v.Replicas {
			if r.Result == "differs" {
				differing = append(differing, fmt.Sprintf("group %d on %s", v.Group, r.Node))
			}
		}
	}
	switch {
	case len(differing) > 0:
		return shell.Exit(shell.ExitCorrupt, fmt.Errorf("these replicas differ: %s", strings.Join(differing, ", ")))
	case len(unverified) > 0:
		return fmt.Errorf(`no difference was found, but not every replica was verified in %s; `+
			`run the command again when "holdfast cluster status" shows no problem`, strings.Join(unverified, ", "))
	}
	return nil
}
