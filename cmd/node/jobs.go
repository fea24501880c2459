package node

func (c collector) collectJobs(e emitter) {
	for _, j := range c.n.server.JobCounts() {
		e := e.of("account", j.Account, "stream", j.Stream, "consumer", j.Consumer)
		for state, n := range map[string]uint64{
			"blocked": j.Blocked, "delayed": j.Delayed, "ready": j.Ready, "running": j.Running, "dead": j.Dead,
		} {
			e.of("state", state).gauge("jobs", "Jobs of a consumer by state, for the job queues led here.", float64(n))
		}
	}
}
