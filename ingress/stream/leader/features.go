package leader

import (
	"cmp"
	"fmt"
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Features tells which features the cluster's feature level allows. The zero value allows every feature.
type Features struct {
	// Current returns the level, which never falls.
	Current func() int
	// Hold returns what keeps the level from rising and the remedy, or "". It may be nil.
	Hold func() string
}

// Level returns the feature level of the cluster.
func (f Features) Level() int {
	if f.Current == nil {
		return math.MaxInt
	}
	return f.Current()
}

// Require returns an error that names the feature and the remedy if the cluster's level is below level. Call it
// before storing anything that an older node would ignore or mishandle as leader.
func (f Features) Require(level int, feature string) *jsapi.Error {
	current := f.Level()
	if current >= level {
		return nil
	}
	hold := ""
	if f.Hold != nil {
		hold = f.Hold()
	}
	return jsapi.ErrInvalidConfig(fmt.Sprintf("%s needs cluster feature level %d, but the cluster is at level %d: %s",
		feature, level, current, cmp.Or(hold, "upgrade every node, or remove the old ones")))
}
