package chain

import (
	"context"
	"errors"
	"slices"
	"time"
)

// A Loss is why the archiver has abandoned a chain. The first segment of the next chain has it.
type Loss struct {
	// Noticed is the date of that segment.
	Noticed time.Time `json:"noticed"`
	Cause   string    `json:"cause"`
	// Corrupt is the key of the object, unless that is missing.
	Corrupt string `json:"corrupt,omitempty"`
}

// LossOf describes an error for which IsLoss is true.
func LossOf(err error) *Loss {
	corrupted, _ := errors.AsType[corruptError](err)
	return &Loss{Cause: err.Error(), Corrupt: corrupted.key}
}

// ApplyLosses returns the losses that the archiver has noticed, the oldest first. Each object that is still corrupt then
// counts as missing.
func (c *Catalog) ApplyLosses(ctx context.Context) (losses []Loss, _ error) {
	for _, link := range c.links {
		if link.parent != noParent {
			continue
		}
		s, err := c.head(ctx, link)
		if err != nil && !IsLoss(err) {
			return nil, err
		}
		if err == nil && s.Loss != nil {
			losses = append(losses, *s.Loss)
		}
	}
	for _, loss := range losses {
		if err := c.omitIfCorrupt(ctx, loss.Corrupt); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(losses, func(a, b Loss) int { return a.Noticed.Compare(b.Noticed) })
	return losses, nil
}

func (c *Catalog) omitIfCorrupt(ctx context.Context, key string) error {
	if _, listed := c.objects[key]; !listed {
		return nil
	}
	object, err := c.archive.store.Get(ctx, key)
	if err == nil {
		err = c.archive.verify(key, object)
	}
	if !IsLoss(err) {
		return err
	}
	delete(c.objects, key)
	if link := linkOf(key); link != nil {
		delete(c.links, link.ID)
	}
	return nil
}
