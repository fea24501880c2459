package jsapi

// ErrSubjectOverlap returns 10065 with the name of the stream that has the subjects after JetStream's text.
func ErrSubjectOverlap(stream string) *Error {
	err := NewError(CodeStreamSubjectOverlap)
	err.Description += ": " + stream
	return err
}
