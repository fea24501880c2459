package jsapi

// ErrSubjectOverlap returns error 10065. It appends the name of the stream that owns the subjects to JetStream's text.
func ErrSubjectOverlap(stream string) *Error {
	err := NewError(CodeStreamSubjectOverlap)
	err.Description += ": " + stream
	return err
}
