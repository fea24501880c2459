package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/loopdisk"
)

// launchOnDisks starts three nodes, each with its data on a disk that can be frozen. The logs stay outside the disks.
func (l *launcher) launchOnDisks(ctx context.Context, k kind, dir string) (*system, error) {
	var disks []*loopdisk.Disk
	unmount := func() (err error) {
		for _, d := range disks {
			err = errors.Join(err, d.Close())
		}
		return err
	}
	for i := range clusterNodes {
		d, err := loopdisk.Mount(ctx, filepath.Join(dir, k.nodeName(i)))
		if err != nil {
			return nil, errors.Join(err, unmount())
		}
		disks = append(disks, d)
	}
	s, err := l.launch(ctx, k, clusterNodes, dir)
	if err != nil {
		return nil, errors.Join(err, unmount())
	}
	stop := s.stop
	s.disks, s.stop = disks, func() error { return errors.Join(stop(), unmount()) }
	return s, nil
}

// nodeName is the name of a node and of its data directory.
func (k kind) nodeName(i int) string {
	if k == holdfast {
		return fmt.Sprintf("n%d", i+1)
	}
	return fmt.Sprintf("js%d", i+1)
}

// freezeFor stalls the disks for the given time, or until ctx ends.
func freezeFor(ctx context.Context, disks []*loopdisk.Disk, length time.Duration) error {
	return loopdisk.Freeze(disks, func() error {
		select {
		case <-time.After(length):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}
