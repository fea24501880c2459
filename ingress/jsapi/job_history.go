package jsapi

// History returns the name of a validated job queue's history stream, or "" if it has none.
func (c *StreamConfig) History() string { return c.Metadata[MetaHistory] }

// HistoryFor returns the name of the job queue whose records the stream takes, or "" for any other stream.
func (c *StreamConfig) HistoryFor() string { return c.Metadata[MetaHistoryFor] }
