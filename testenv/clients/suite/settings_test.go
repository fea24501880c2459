package suite

import (
	"fmt"
	"slices"
	"strings"
)

// The cases of TestManagement in which a setting or a name has an effect that its author may not expect.

func keepsTheSchedulesOfTenantsApart(c *trial) {
	hasTenants := func(want ...string) {
		c.t.Helper()
		tenants := decode[[]string](c.t, c.manage("schedule_tenants", nil).ok())
		slices.Sort(tenants)
		equal(c.t, "the tenants with a schedule", fmt.Sprintf("%q", tenants), fmt.Sprintf("%q", want))
	}
	unschedule := func(fields ...object) call {
		return c.send("unschedule", append(fields, object{"task": "remote", "name": "s"})...)
	}
	for _, options := range []object{ofAcme, ofAcme, ofOther, {}} {
		c.schedule("@every 100h", object{"options": options}).ok()
	}
	unschedule().fails("rejected", "several tenants")
	unschedule(object{"options": object{"tenant": "globex"}}).ok()
	hasTenants("", "acme", "other")
	unschedule(object{"options": object{"tenant": ""}}).ok()
	hasTenants("acme", "other")
	unschedule(object{"options": ofAcme}).ok()
	hasTenants("other")
	unschedule().ok()
	hasTenants()
}

func keepsTheLimitOfAService(c *trial) {
	c.server.request("$JS.API.JOB.DECLARE."+c.queue, `{"service":"pdf","tasks":["echo"]}`)
	c.manage("configure", object{"max_running": 2, "service": "pdf"}).ok()
	c.manage("configure", object{"max_running": 50}).ok()
	contains(c.t, string(c.server.request("$JS.API.CONSUMER.INFO."+c.queue+".pdf", "")), `"max_ack_pending":2,`)
}

func raisesTheCapOfAHistoryWithItsAge(c *trial) {
	c.manage("configure", object{"history_ms": 30 * 24 * hourMS}).ok()
	contains(c.t, string(c.server.request("$JS.API.STREAM.INFO."+c.queue+"_HISTORY", "")), `"max_msgs":30000000,`)
}

func configuresTheHistory(c *trial) {
	c.manage("configure", object{"history_max_records": -2}).fails("invalid", "1 or more")
	c.manage("configure", object{"history_max_records": 5_000_000}).ok()
	if !c.inMemory {
		contains(c.t, string(c.server.request("$JS.API.STREAM.INFO."+c.queue+"_HISTORY", "")), `"max_msgs":5000000,`)
	}
	c.start()
	returns := func(size int) job {
		j := c.add(nil)
		c.next().finish(strings.Repeat("x", size))
		return j
	}
	largest := maxValue - len(`""`)
	j := returns(largest)
	c.becomes(j, "done")
	j.result().is(strings.Repeat("x", largest))
	c.losesResult(returns(largest+1), fmt.Sprint(maxValue+1, " bytes"))
}
