package jsapi

// RestoreSource is the ImportState.Source of a stream that STREAM.RESTORE has created.
const RestoreSource = DefaultPrefix + ".STREAM.RESTORE"

// Check rejects a deliver subject that has wildcards, or on which a chunk would act as a request to the server.
func (r *SnapshotRequest) Check() *Error {
	if !ValidLiteral(r.DeliverSubject) || isReservedDestination(r.DeliverSubject) {
		return NewError(CodeSnapshotDeliverSubjectInvalid)
	}
	return nil
}
