package schedule

import (
	"sync"
	"time"
	_ "time/tzdata" // container images often have no time zone database

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxZones is above the number of zones that exist. A host's database also accepts other spellings of their paths.
const maxZones = 2048

//nolint:gochecknoglobals // caches files that are the same for the whole process
var zones struct {
	sync.Mutex
	byName map[string]*time.Location
}

// Zone returns the location that a Nats-Schedule-Time-Zone header names. A nil name means that the header is absent,
// and gives a nil location. An empty name is an error.
func Zone(name []byte) (*time.Location, *jsapi.Error) {
	if name == nil {
		return nil, nil
	}
	zones.Lock()
	defer zones.Unlock()
	if zone := zones.byName[string(name)]; zone != nil {
		return zone, nil
	}
	zone, err := time.LoadLocation(string(name))
	if err != nil || len(name) == 0 {
		return nil, jsapi.NewError(jsapi.CodeMessageSchedulesTimeZoneInvalid)
	}
	if zones.byName == nil || len(zones.byName) == maxZones {
		zones.byName = make(map[string]*time.Location)
	}
	zones.byName[zone.String()] = zone
	return zone, nil
}
