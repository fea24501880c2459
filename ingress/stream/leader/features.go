package leader

import (
	"cmp"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Features tells which features the cluster's feature level allows.
type Features struct {
	// Current returns the level, which never falls.
	Current func() int
	// Hold returns what keeps the level from rising and the remedy, or "".
	Hold func() string
}

// Require returns an error that names the feature and the remedy if the cluster's level is below level. Call it
// before storing anything that an older node would ignore or mishandle as leader.
func (f Features) Require(level int, feature string) *jsapi.Error {
	current := f.Current()
	if current >= level {
		return nil
	}
	return jsapi.ErrInvalidConfig(fmt.Sprintf("%s needs cluster feature level %d, but the cluster is at level %d: %s",
		feature, level, current, cmp.Or(f.Hold(), "upgrade every node, or remove the old ones")))
}
