package holdfast

import (
	"fmt"
	"regexp"

	"github.com/holdfast-mq/holdfast/clients/go/secrets"
)

// WithSecretPatterns names further secrets, such as `sk_live_\w+`. Each match becomes *** in stored errors, in the lines of
// [Job.LogHandler] and in the worker's log. Credentials in URLs, in assignments and in the environment are always masked.
func WithSecretPatterns(patterns ...*regexp.Regexp) ClientOption {
	return func(c *Client) { c.errorFields.secrets = append(c.errorFields.secrets, patterns...) }
}

// secretPatterns are the application's own.
type secretPatterns []*regexp.Regexp

func (patterns secretPatterns) check() error {
	for _, pattern := range patterns {
		if pattern == nil || pattern.MatchString("") {
			return invalidf("each pattern of WithSecretPatterns must match at least one character")
		}
	}
	return nil
}

func (patterns secretPatterns) mask(text string) string { return secrets.Mask(text, patterns...) }

// maskError returns the error itself, or a wrapper if its text has a secret.
func (patterns secretPatterns) maskError(err error) error {
	text := fmt.Sprintf("%+v", err)
	if masked := patterns.mask(text); masked != text {
		return maskedError{masked, err}
	}
	return err
}

type maskedError struct {
	text  string
	cause error
}

func (e maskedError) Error() string { return e.text }
func (e maskedError) Unwrap() error { return e.cause }

func (j *Job) secrets() secretPatterns {
	if j.client == nil { // the application's test has made the job
		return nil
	}
	return j.client.errorFields.secrets
}
