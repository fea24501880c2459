package jobqueue

import "errors"

// ReportFault has the index of a consumer rebuilt, although it is right. It must run on the engine's goroutine.
func (q *Queue) ReportFault(name string) {
	for j := range q.allConsumers {
		if j.handle.Config().Name == name {
			j.repair.reportFault(errors.New("injected fault"))
		}
	}
}
