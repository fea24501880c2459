package leader

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// JobSafetyLevel is the feature level of the job queue's rows and commands that release 0.3.0 cannot read.
const JobSafetyLevel = 11

// LostWorkerLevel is the feature level of the job queue's rows that release 0.4.0 cannot read.
const LostWorkerLevel = 12

// IndexRepairLevel is the feature level of the rows with which a job index is rebuilt, or hands over jobs, in steps.
const IndexRepairLevel = 13

// WorkflowOptionsLevel is the feature level of the versions and options of workflows, and of the fields of errors.
const WorkflowOptionsLevel = 13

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
