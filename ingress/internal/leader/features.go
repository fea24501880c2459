package leader

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Features returns the feature level of the cluster. If it is nil, every feature may be used.
type Features func() int

// Require returns an error that names the feature and the remedy if the cluster's level is below level. Call it
// before storing anything that an older node would ignore or mishandle as leader. The level never falls.
func (f Features) Require(level int, feature string) *jsapi.Error {
	if f == nil {
		return nil
	}
	current := f()
	if current >= level {
		return nil
	}
	return jsapi.ErrInvalidConfig(fmt.Sprintf(
		"%s needs cluster feature level %d, but the cluster is at level %d: upgrade every node, or remove the old ones",
		feature, level, current))
}
