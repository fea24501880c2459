package link

import "slices"

// watcher is one call of WatchSubscribers.
type watcher struct{ changed func() }

// Subscribed reports whether the queue group, or a plain subscriber if queue is empty, is subscribed to exactly this
// subject. Wildcard subscriptions do not count. While the link is down it reports the last known state.
func (l *Link) Subscribed(subject, queue string) bool {
	t := &l.interest
	t.mu.RLock()
	defer t.mu.RUnlock()
	subs := t.subs.literal[subject]
	if queue == "" {
		return t.overflow || subs.plain
	}
	return t.overflow || slices.Contains(subs.queues, queue)
}

// HasSubscriber reports whether any known subscription matches a literal subject. Unlike Interest it has no grace.
func (l *Link) HasSubscriber(subject string) bool {
	t := &l.interest
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.subs.match(subject)
}

// HasSubscriberUnder reports whether a known subscription may match a subject that continues prefix, which ends with a dot.
// It reads all literal subscriptions.
func (l *Link) HasSubscriberUnder(prefix string) bool {
	t := &l.interest
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.subs.matchUnder(prefix)
}

// WatchSubscribers calls changed whenever the result of Subscribed for subject may have changed, until cancel is
// called. changed runs on the goroutine of Run; it must not block or call the Link.
func (l *Link) WatchSubscribers(subject string, changed func()) (cancel func()) {
	t, w := &l.interest, &watcher{changed}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.watchers == nil {
		t.watchers = make(map[string]map[*watcher]struct{})
	}
	if t.watchers[subject] == nil {
		t.watchers[subject] = make(map[*watcher]struct{})
	}
	t.watchers[subject][w] = struct{}{}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.watchers[subject], w)
		if len(t.watchers[subject]) == 0 {
			delete(t.watchers, subject)
		}
	}
}

// notifyWatchers calls the watchers of a subject. The lock is held.
func (t *table) notifyWatchers(subject string) {
	for w := range t.watchers[subject] {
		w.changed()
	}
}
