package main

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/secret"
)

// Run prints a random secret and nothing else, so that the output can be redirected to a file.
func (secretNewCmd) Run(env *shell.Env) error {
	_, err := fmt.Fprintln(env.Stdout, secret.New())
	return err
}
