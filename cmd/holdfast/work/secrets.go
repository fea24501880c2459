package work

import (
	"fmt"
	"regexp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// maskMargin is how much more text is masked than is stored, so that truncation does not separate a secret from its name.
const maskMargin = 32 << 10

// secretPatterns are the values of --secret-pattern.
type secretPatterns []*regexp.Regexp

func parseSecretPatterns(values []natsclient.Verbatim) (patterns secretPatterns, err error) {
	for _, value := range values {
		pattern, err := regexp.Compile(value.Text)
		if err != nil {
			return nil, fmt.Errorf("--secret-pattern: %w", err)
		}
		if pattern.MatchString("") {
			return nil, fmt.Errorf("--secret-pattern %q matches empty text; make it match a character or more", value.Text)
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

func (p secretPatterns) mask(text []byte) []byte {
	return []byte(worker.MaskSecrets(string(text), p...))
}
