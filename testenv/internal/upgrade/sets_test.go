package upgrade

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// sets describes job queues with every kind of stored state. A field is empty for a release that lacks its features.
type sets struct {
	Jobs      []jobSet     `json:",omitempty"`
	Histories []historySet `json:",omitempty"`
	Steps     []stepSet    `json:",omitempty"`
	Journals  []journalSet `json:",omitempty"`
	Options   []optionSet  `json:",omitempty"`
	Outputs   []outputSet  `json:",omitempty"`
	Holds     []holdSet    `json:",omitempty"`
	Tenants   []tenantSet  `json:",omitempty"`
	Asks      []askSet     `json:",omitempty"`
	Rewinds   *rewindSet   `json:",omitempty"`
}

// writeSets creates one of each set that a feature level supports, except the rewinds. Their names end in a suffix.
func writeSets(t *testing.T, js jetstream.JetStream, level int, suffix string) *sets {
	s := new(sets)
	s.add(t, js, level, suffix)
	if level >= outputLevel {
		s.Outputs = append(s.Outputs, writeOutput(t, js, "output"+suffix))
	}
	return s
}

// add creates those sets of writeSets that survive low disk space, which removes the output of ended jobs.
func (s *sets) add(t *testing.T, js jetstream.JetStream, level int, suffix string) {
	if level >= jobsLevel {
		s.Jobs = append(s.Jobs, writeJobs(t, js, suffix))
	}
	if level >= historyLevel {
		s.Histories = append(s.Histories, writeHistory(t, js, "FLOW"+suffix))
	}
	if level >= stepsLevel {
		s.Steps = append(s.Steps, writeSteps(t, js, "steps"+suffix))
	}
	if level >= journalLevel {
		s.Journals = append(s.Journals, writeJournals(t, js, "journals"+suffix))
	}
	if level >= optionsLevel {
		s.Options = append(s.Options, writeOptions(t, js, "options"+suffix))
	}
	if level >= outputLevel {
		s.Holds = append(s.Holds, writeHolds(t, js, "holds"+suffix))
	}
	if level >= tenantsLevel {
		s.Tenants = append(s.Tenants, writeTenants(t, js, "tenants"+suffix))
	}
	if level >= asksLevel {
		s.Asks = append(s.Asks, writeAsks(t, js, "asks"+suffix))
	}
}

// check continues all jobs, so it can run only once for each copy of the data.
func (s *sets) check(t *testing.T, js jetstream.JetStream) {
	for _, set := range s.Jobs {
		set.check(t, js)
	}
	for _, set := range s.Histories {
		set.check(t, js)
	}
	for _, set := range s.Steps {
		set.check(t, js)
	}
	for _, set := range s.Journals {
		set.check(t, js)
	}
	for _, set := range s.Options {
		set.check(t, js)
	}
	for _, set := range s.Outputs {
		set.check(t, js)
	}
	for _, set := range s.Holds {
		set.check(t, js)
	}
	for _, set := range s.Tenants {
		set.check(t, js)
	}
	for _, set := range s.Asks {
		set.check(t, js)
	}
	if s.Rewinds != nil {
		s.Rewinds.check(t, js)
	}
}
