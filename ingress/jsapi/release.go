package jsapi

// ReleaseRequest is the body of STREAM.RELEASE, which ends leases whose jobs were deleted or purged from a job queue.
// Either Key or All must be set.
type ReleaseRequest struct {
	// Key selects the lease that holds this key of Tenant, which is empty for jobs without a tenant.
	Key    string `json:"key,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	// All selects the leases of all removed jobs, with or without a key.
	All bool `json:"all,omitempty"`
}

// ReleaseResponse is the reply to STREAM.RELEASE.
type ReleaseResponse struct {
	Response
	// Released is the number of leases that were ended.
	Released uint64 `json:"released"`
	// HeldBy is the sequence of the stored job that holds the key now, if there is one.
	HeldBy uint64 `json:"held_by,omitempty"`
}
