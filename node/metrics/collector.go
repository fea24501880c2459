package metrics

import (
	"crypto/x509"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promcollectors "github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

// Sources are the parts of a node that the metrics are read from.
type Sources struct {
	Settings   *config.Settings
	Started    time.Time
	Ready      func() bool
	View       *cluster.View
	Hub        *hub.Hub
	Server     *ingress.Server
	Disk       *disk.Guard
	Caches     *storage.Shared
	CacheSizes config.CacheSizes
	Rejections *secret.Rejections

	ReloadFailed     func() bool
	AdminCertificate func() *x509.Certificate
	RejectedConns    func() uint64
	LastBackup       func() int64
	SlowDisk         func() bool
}

// NewRegistry returns the registry of a node's own metrics. monitor.MetricsHandler adds those of the streams.
func NewRegistry(sources *Sources, l *Latencies) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(
		promcollectors.NewGoCollector(),
		promcollectors.NewProcessCollector(promcollectors.ProcessCollectorOpts{}),
		collector{sources}, l.fsync, l.turn, l.busy, l.publish,
	)
	return r
}

// collector reads every value at scrape time, and keeps no counters of its own.
type collector struct{ *Sources }

// Describe implements prometheus.Collector: the set of series depends on the groups and peers, so it is not
// checked.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	e := emitter{out: out}
	e.withLabels("version", c.Settings.Version, "node", c.Settings.NodeID).gauge("build_info", "Always 1.", 1)
	e.gauge("up_seconds", "Time since this node started.", time.Since(c.Started).Seconds())
	e.gauge("ready", "Whether this node serves.", boolValue(c.Ready()))
	e.gauge("feature_level", "Feature level of the cluster; it rises when every node is upgraded.", float64(c.View.Level()))
	for _, g := range c.View.Host.Groups() {
		e := e.withLabels("group", strconv.FormatUint(uint64(g.ID()), 10))
		collectCorruption(e, g)
		collectGroup(e, g)
		collectLog(e, g)
		collectStore(e, g)
		collectClock(e, g)
		c.collectCopies(e, g)
	}
	e.gauge("groups_without_leader", "Stream groups for which this node knows no leader.", float64(len(c.View.Leaderless())))
	e.gauge("clock_warnings", "Wrong clocks: this node's wall clock, and those of the groups that it leads; see /healthz.",
		float64(len(c.View.ClockWarnings())))
	e.gauge("placement_warnings", "Warnings about --copies and the mean disk use; see /healthz.",
		float64(len(c.View.PlacementWarnings())))
	collectDisk(e, c.Disk.Status())
	e.gauge("disk_slow", "Whether this node avoids leading groups because its fsyncs are slow.", boolValue(c.SlowDisk()))
	c.collectCache(e)
	c.collectIngress(e)
	c.collectTransport(e)
	c.collectRejections(e)
	c.collectConnections(e)
	c.collectCredentials(e)
	c.collectBackups(e)
	c.collectArchiveLog(e)
	c.collectVerifications(e)
	e.counter("connections_rejected_total", "Connections rejected because few file descriptors were left.",
		float64(c.RejectedConns()))
	var dropped uint64
	if count := c.Settings.DroppedLogLines; count != nil {
		dropped = count()
	}
	e.counter("log_lines_dropped_total", "Log lines lost because the log was stalled, closed or full.", float64(dropped))
}

func (c collector) collectBackups(e emitter) {
	last, interval := c.LastBackup(), c.Settings.BackupInterval
	e.gauge("backup_last_success_timestamp_seconds", "When any node last completed a backup; 0 if none has.", float64(last))
	e.gauge("backup_overdue", "Whether no backup was completed within --backup-interval; 0 without that flag.",
		boolValue(interval > 0 && time.Since(time.Unix(last, 0)) > interval))
}

func (c collector) collectArchiveLog(e emitter) {
	bytes, limit := c.View.Host.ArchiveLog()
	e.gauge("log_kept_for_archive_bytes", "Log that is kept only because an archiver has not stored it.", float64(bytes))
	e.gauge("log_kept_for_archive_limit_bytes",
		"Size above which this node deletes the archiver's log, which can leave a gap.", float64(limit))
}

func collectDisk(e emitter, s disk.Status) {
	if s.Free >= 0 {
		e.gauge("disk_free_bytes", "Free bytes of the data directory's disk.", float64(s.Free))
	}
	e.gauge("disk_min_free_bytes", "Free bytes below which publishes are rejected.", float64(s.MinFree))
	e.gauge("disk_ballast_bytes", "Size of the ballast at present.", float64(s.Ballast))
	e.gauge("disk_refusing", "Whether publishes are rejected because of low disk space.", boolValue(s.Refusing))
	e.counter("disk_full_total", "Writes that found the disk full and used the ballast.", float64(s.Full))
}

func (c collector) collectCache(e emitter) {
	s := c.Caches.Stats()
	e.counter("block_cache_hits_total", "Reads of table blocks served from the cache.", float64(s.Hits))
	e.counter("block_cache_misses_total", "Reads of table blocks that went to a file.", float64(s.Misses))
	e.gauge("memory_budget_bytes", "The value of --memory, or its default.", float64(c.CacheSizes.Budget))
	e.gauge("block_cache_bytes", "Size of the cached blocks.", float64(s.Bytes))
	e.gauge("block_cache_capacity_bytes", "Limit on cached blocks and memtables together.", float64(c.CacheSizes.Total))
}

func (c collector) collectTransport(e emitter) {
	k := c.View.Host.Transport().Counters()
	sent, received := e.withLabels("direction", "sent"), e.withLabels("direction", "received")
	sent.eventCounter("transport_frames_total", "Frames between nodes.", &k.FramesSent)
	received.eventCounter("transport_frames_total", "Frames between nodes.", &k.FramesReceived)
	sent.eventCounter("transport_bytes_total", "Bytes between nodes.", &k.BytesSent)
	received.eventCounter("transport_bytes_total", "Bytes between nodes.", &k.BytesReceived)
	sent.eventCounter("transport_snapshots_total", "Snapshots between nodes.", &k.SnapshotsSent)
	received.eventCounter("transport_snapshots_total", "Snapshots between nodes.", &k.SnapshotsReceived)
	e.eventCounter("transport_snapshots_resumed_total", "Snapshot transfers that resumed after an interruption.",
		&k.SnapshotsResumed)
	e.eventCounter("transport_dial_errors_total", "Connections to nodes that failed.", &k.DialErrors)
	e.eventCounter("transport_handshakes_refused_total", "Connections rejected by this node.", &k.HandshakeRefused)
	e.eventCounter("transport_twins_refused_total", "Connections rejected because of a duplicate node ID.",
		&k.TwinsRefused)
	e.eventCounter("transport_protocol_errors_total", "Connections closed for malformed frames.", &k.ProtocolErrors)
	e.eventCounter("transport_timeouts_total", "Requests to nodes that timed out.", &k.Timeouts)
	e.eventCounter("transport_stalled_total", "Appends not sent because a log write hangs.", &k.Stalled)
	e.eventCounter("transport_votes_embargoed_total", "Votes not sent or answered.", &k.VotesEmbargoed)
}

func (c collector) collectRejections(e emitter) {
	c.Rejections.Each(func(p secret.Plane, reason secret.Reason, count uint64) {
		e.withLabels("plane", string(p), "reason", string(reason)).counter("peer_rejections_total",
			"Connections and packets between nodes that failed authentication or the handshake.", float64(count))
	})
}
