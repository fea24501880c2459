package jobclient

// InGroup reports whether a failure is in the ErrorGroup with an ID. An empty ID selects all.
func InGroup(id, reason, text string) bool { return id == "" || id == ErrorGroupID(reason, text) }
