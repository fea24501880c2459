package jsapi

// ErrLowDiskSpace returns error 10023 for a leader whose disk is nearly full. The text begins with JetStream's.
func ErrLowDiskSpace() *Error {
	return WithText(CodeInsufficientResources,
		"insufficient resources: the server is low on disk space; drain or purge streams, or enlarge its disk")
}
