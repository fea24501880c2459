package metaapi

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A job queue, its dead-letter stream and its history stream are partners: they must share a Raft group.

// partnersOf returns the names of a stream's partners, which need not exist.
func partnersOf(cfg *jsapi.StreamConfig) []string {
	names := []string{cfg.DeadLetterFor(), cfg.HistoryFor()}
	if cfg.IsJobQueue() {
		names = []string{cfg.Metadata[jsapi.MetaDeadLetter], cfg.History()}
	} else if queue := cmp.Or(names...); queue != "" { // JOB.DECLARE creates the queue last
		parts := jsapi.DefaultJobQueue(queue)
		names = []string{queue, parts.DeadLetters.Name, parts.History.Name}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" || name == cfg.Name })
}

// partnerOf returns the name of the stream whose group a new stream joins, if that stream exists. It rejects a queue
// whose partners are in different groups.
func (r *Rules) partnerOf(account string, cfg *jsapi.StreamConfig) (string, *jsapi.Error) {
	if !cfg.IsJobQueue() {
		return cmp.Or(cfg.DeadLetterFor(), cfg.HistoryFor()), nil
	}
	letters := cfg.Metadata[jsapi.MetaDeadLetter]
	if row, version := r.Dir.Row(account, letters); version != 0 {
		queue := record.StreamRow{Account: account, Name: cfg.Name, Group: row.Group}
		return letters, r.checkPartner(&queue, jsapi.MetaHistory, cfg.History())
	}
	if _, version := r.Dir.Row(account, cfg.History()); letters == "" || version != 0 {
		return cfg.History(), nil
	}
	return letters, nil
}

// checkNewPartners rejects an update of a queue that names a stream in another group.
func (r *Rules) checkNewPartners(queue *record.StreamRow, old, cfg *jsapi.StreamConfig) *jsapi.Error {
	for _, key := range []string{jsapi.MetaDeadLetter, jsapi.MetaHistory} {
		if name := cfg.Metadata[key]; name != old.Metadata[key] {
			if err := r.checkPartner(queue, key, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkPartner rejects the value name of a queue's metadata key if that stream is in another group.
func (r *Rules) checkPartner(queue *record.StreamRow, key, name string) *jsapi.Error {
	if partner, version := r.Dir.Row(queue.Account, name); version == 0 || partner.Group == queue.Group {
		return nil
	}
	reverse := jsapi.MetaDeadLetterFor
	if key == jsapi.MetaHistory {
		reverse = jsapi.MetaHistoryFor
	}
	return jsapi.ErrInvalidConfig(fmt.Sprintf("stream metadata %q: stream %q is in another Raft group, accepted is a "+
		"stream that was created after the queue with the metadata %s=%s", key, name, reverse, queue.Name))
}
