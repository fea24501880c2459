package control

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// TenantList iterates over the tenants of a queue, in the order of their hashes.
type TenantList interface {
	// Peek returns the next tenant, or false at the end.
	Peek() (jobs.Name, bool)
	// Take describes that tenant, and moves past it. The field Tenant is empty if the tenant's last job has left since.
	Take() jsapi.TenantInfo
}

// The position of a tenant in a list is the start of its hash. It has 52 bits, so that JavaScript can hold it.
const positionShift = 64 - 52

// tenantSource is the source of JobViewTenants.
func (o *listOp) tenantSource() source {
	index := o.queue.env.Index
	o.page.TenantDefaults = index.TenantDefaults()
	if o.req.Tenant != "" {
		o.page.Tenants = []jsapi.TenantInfo{index.DescribeTenant(o.req.Tenant)}
		return func(uint64) (uint64, int) { return 0, 0 }
	}
	var after jobs.Name
	binary.BigEndian.PutUint64(after[:], (o.page.Next-1)<<positionShift)
	list := index.ListTenants(after)
	return func(uint64) (uint64, int) {
		if _, ok := list.Peek(); ok {
			o.addTenant(list.Take())
		}
		next, ok := list.Peek()
		if !ok {
			return 0, 1
		}
		return binary.BigEndian.Uint64(next[:])>>positionShift + 1, 1
	}
}

func (o *listOp) addTenant(info jsapi.TenantInfo) {
	const bytesPerEntry = 128 // of the JSON for a tenant or a service, without its name
	if info.Tenant == "" {
		return
	}
	o.page.Tenants = append(o.page.Tenants, info)
	o.data += bytesPerEntry + len(info.Tenant)
	for service := range info.Services {
		o.data += bytesPerEntry + len(service)
	}
}
