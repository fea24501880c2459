package secret

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

const (
	// MinLength is the length of the shortest secret, in characters.
	MinLength = 32

	maxSecrets = 2
)

// New returns a random secret of 256 bits.
func New() string {
	var b [32]byte
	_, _ = rand.Read(b[:]) // it never fails
	return hex.EncodeToString(b[:])
}

// Check returns an error unless there are one or two valid secrets.
func Check(secrets []string) error {
	for i, text := range secrets {
		switch {
		case strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }):
			return fmt.Errorf("secret %d contains a blank or a character that is not printable ASCII", i+1)
		case len(text) < MinLength:
			return fmt.Errorf("secret %d has %d characters, fewer than %d", i+1, len(text), MinLength)
		}
	}
	switch {
	case len(secrets) == 0:
		return errors.New("contains no secret")
	case len(secrets) > maxSecrets:
		return fmt.Errorf("contains %d secrets, and at most %d are accepted", len(secrets), maxSecrets)
	}
	return nil
}
