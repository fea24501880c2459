package suite

import (
	"fmt"
	"maps"
	"testing"
)

// limit calls the handle of the limit "sites", or of one of its values.
func (c *trial) limit(call string, with object, value ...any) call {
	c.t.Helper()
	fields := object{"of_limit": append(list{"sites"}, value...)}
	maps.Copy(fields, with)
	return c.manage(call, fields)
}

func (c *trial) limitSites() {
	c.t.Helper()
	c.limit("configure", object{"tasks": list{"remote"}, "by": "site", "max_running": 1}).ok()
}

func (c *trial) addToSite(tenant, site string) job {
	c.t.Helper()
	return c.add(object{"tenant": tenant, "labels": object{"site": site}})
}

// waitsForSite waits until a job's info names this bound of its site's allowance.
func (c *trial) waitsForSite(j job, site, bound string) {
	c.t.Helper()
	c.until(func() error {
		info := decode[struct {
			Limit struct{ Name, Value, Bound string }
		}](c.t, j.send("info").ok())
		return expect(fmt.Sprint(info.Limit), fmt.Sprintf("{sites %s %s}", site, bound))
	})
}

var limitCases = []parityCase{
	{"a limit and its values keep their settings", func(c *trial) {
		info := func(own object) object {
			all := object{"tasks": list{"remote"}, "by": "site", "paused": false, "running": 0, "waiting": 0}
			maps.Copy(all, own)
			return all
		}
		c.limit("configure", object{"max_running": 1}).fails("rejected", "tasks")
		c.limitSites()
		c.limit("configure", object{"rate": "10/1m", "burst": 5}).ok()
		c.limit("configure", object{"burst": nil}).ok()
		c.limit("configure", object{"rate": "often"}).fails("rejected", "rate")
		c.limit("configure", object{"max_running": "unlimited"}, "a").ok()
		c.limit("pause", nil, "a").ok()
		c.limit("info", nil).is(info(object{"max_running": 1, "rate": "10/1m"}))
		c.limit("info", nil, "a").is(info(object{"max_running": "unlimited", "paused": true}))
		c.limit("remove", nil, "a").ok()
		c.limit("info", nil, "a").is(info(nil))
		c.limit("info", nil, "").is(info(nil))
		c.manage("configure", object{"of_limit": list{"other"}, "tasks": list{"remote"}}).fails("rejected", "remote")
		c.limit("remove", nil).ok()
		c.limit("info", nil).fails("rejected", "no limit sites")
	}},
	{"without a limit, its hold is that of the tenant", func(c *trial) {
		first, held := c.add(ofAcme), c.add(ofAcme)
		c.start()
		c.runOf(first, 1).send("fail", holding("limit", hourMS)).ok()
		c.becomes(first, "delayed")
		c.finishInOrder(c.add(ofOther))
		c.isHeld(held)
	}},
}

// The test clients do not simulate limits.
var enforcedLimitCases = []parityCase{
	{"tenants share the allowance and the hold of a value", func(c *trial) {
		c.limitSites()
		first := c.addToSite("acme", "a")
		c.start(object{"concurrency": 3})
		r, second := c.runOf(first, 1), c.addToSite("other", "a")
		c.finishInOrder(c.addToSite("acme", "b"))
		c.waitsForSite(second, "a", "max_running")
		r.send("fail", holding("limit", hourMS)).ok()
		c.waitsForSite(second, "a", "hold")
		c.finishInOrder(c.addToSite("acme", "b"))
		c.limit("resume", nil, "a").ok()
		c.finishInOrder(second)
	}},
	{"a handler cannot wait for a job that needs its slot", func(c *trial) {
		c.limit("configure", object{"tasks": list{"remote"}, "max_running": 1}).ok()
		first, second := c.add(nil), c.add(nil)
		c.start(object{"concurrency": 3})
		r := c.runOf(first, 1)
		r.send("result", object{"handle": second.id, "catch": true}).fails("rejected", "sites")
		r.finish(nil)
		c.finishInOrder(second)
	}},
}

func TestLimits(t *testing.T) {
	t.Parallel()
	playEverywhere(t, limitCases, enforcedLimitCases)
}
