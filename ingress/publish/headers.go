package publish

// HasUnknownHeader reports whether the message has a header with Holdfast's prefix that has no effect.
func (o *Op) HasUnknownHeader() bool { return o.parsed.UnknownHoldfast && o.target.jobs == nil }
