package main

import (
	"context"
	"errors"
	"os"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func (c *command) ask(ctx context.Context, job *holdfast.Job) (any, error) {
	var notify func(*holdfast.OpenAsk) error
	if c.Answer != nil {
		notify = func(ask *holdfast.OpenAsk) error {
			_, err := ask.Answer(ctx, *c.Answer)
			if err == nil && c.Text != "" {
				return holdfast.Permanent(errors.New(c.Text))
			}
			return err
		}
	} else if c.Text != "" {
		notify = func(*holdfast.OpenAsk) error { return errors.New(c.Text) }
	}
	if c.Integer {
		return askFor[int](ctx, job, c, func(*holdfast.OpenAsk) error { return nil })
	}
	return askFor[bool](ctx, job, c, notify)
}

func askFor[T any](ctx context.Context, job *holdfast.Job, c *command, notify func(*holdfast.OpenAsk) error) (any, error) {
	answer, received, err := holdfast.Ask[T](ctx, job, c.Name, c.Question, c.MS.duration(), notify)
	if !received {
		return object{"received": false, "value": nil}, err
	}
	return object{"received": true, "value": answer}, err
}

func (c *command) tenantOption() []holdfast.Option {
	if c.Tenant == "" {
		return nil
	}
	return []holdfast.Option{holdfast.Tenant(c.Tenant)}
}

func listAsks(ctx context.Context, client *holdfast.Client, c *command) ([]object, error) {
	found := []object{}
	for ask, err := range client.Asks(ctx, c.Queue, c.tenantOption()...) {
		if err != nil {
			return nil, err
		}
		item := object{"id": ask.ID, "name": ask.Name, "question": ask.Question, "seq": ask.Seq, "tenant": ask.Tenant}
		if c.Gateway != "" {
			item["link"], err = signLink(ask, c)
			if err != nil {
				return nil, err
			}
		}
		found = append(found, item)
	}
	return found, nil
}

func signLink(ask *holdfast.OpenAsk, c *command) (string, error) {
	signer, err := holdfast.NewLinkSigner(c.Gateway, os.Getenv("HOLDFAST_LINK_SECRET"))
	if err != nil {
		return "", err
	}
	return ask.Link(signer, c.Value)
}
