package jsapi

import "time"

// Holds describes the holds of a consumer. A worker asks for a hold to stop deliveries while an upstream rejects its calls.
type Holds struct {
	// Until is the end of the hold on all jobs of the consumer, or zero.
	Until time.Time `json:"until,omitzero"`
	// TenantCount is the number of held tenants. Tenants lists up to 20 of them, beginning with the hold that ends last.
	TenantCount int          `json:"tenant_count"`
	Tenants     []TenantHold `json:"tenants,omitempty"`
}

// TenantHold is the hold of one tenant. An empty Tenant stands for the jobs that have none.
type TenantHold struct {
	Tenant string    `json:"tenant"`
	Until  time.Time `json:"until"`
}
