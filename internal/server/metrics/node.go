package metrics

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/node/workflows"
	"github.com/spexio/spex/internal/report/triage"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard/store"
)

// Node is what the collector reads. Its functions are called for each scrape, concurrently. Only
// LeadersApplied may ask other nodes.
type Node struct {
	// Version is the version of the program.
	Version string
	// Status returns the state of this node, and nil before the node has found its cluster.
	Status func() *peerv1.StatusResponse
	// Models returns the models whose deviations count.
	Models func() []catalog.ModelStatus
	// Lists returns the list of deviations of each namespace. It is called only on the leader of the catalog, and may be nil.
	Lists func() map[string]*spexv1.ListDeviationsResponse
	// Counts takes the place of Lists if it is set, and returns only the counts of each list.
	Counts func() map[string]triage.Counts
	// Workflows returns the counts of all specifications. It may be nil.
	Workflows func() workflows.Reading
	// Certificates returns when the certificates of each listener end, by the callers of the listener.
	Certificates func() map[string]time.Time
	// LastBackup returns when the last complete backup of the cluster began; zero means never.
	LastBackup func() time.Time
	// Syncs returns how long syncs of the log took, in nanoseconds, or nil.
	Syncs func() prometheus.Metric
	// LeadersApplied returns, by group, the log index that its leader has applied, as far as the leaders say so within a
	// moment. It is called before Status, and may be nil.
	LeadersApplied func() map[uint32]uint64
	// Shards returns how many shards the cluster has. It may be nil.
	Shards func() int
	// RestorePending reports whether the cluster refuses programs until a restore has finished. It may be nil.
	RestorePending func() bool
	// Holders returns the holders of tokens. It may be nil.
	Holders func() []auth.Holder
	// Storage returns the figures of the instances on disk. It may be nil.
	Storage func() diskstate.NodeStats
}

// collector implements prometheus.Collector.
type collector struct{ node Node }

// NewCollector returns a collector of the metrics of one node.
func NewCollector(n Node) prometheus.Collector { return collector{n} }

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("spex_"+name, help, labels, nil)
}

var (
	buildInfo = describe("build_info", "Always 1; the label has the version of the program.", "version")
	ready     = describe("node_in_cluster", "1 once the node has found its cluster.")

	hasLeader = describe("group_has_leader", "1 if this node knows the leader of the group. Group 0 is the catalog, the others are shards.", "group")
	leading   = describe("group_leading", "1 if this node leads the group.", "group")
	term      = describe("group_term", "Term of the group; each election raises it.", "group")
	voters    = describe("group_voters", "Replicas with a vote. Only the leader reports them.", "group")
	lag       = describe("group_lag_entries", "Log entries by which this replica is behind its leader. If the leader does not respond within 0.5 s, only entries that have reached the replica count.", "group")
	applied   = describe("group_applied_index", "Log index of the last command that this replica has applied.", "group")
	halted    = describe("group_halted", "1 if the replica has stopped permanently; the server log says why.", "group")
	stalled   = describe("group_stalled", "1 while the replica has spent more than 10 seconds on one log entry, waiting included.", "group")
	instances = describe("instances", "Instances of the shard. Only the leader reports them.", "group")
	awaiting  = describe("steps_awaiting_verdict", "Steps that are stored and not yet judged. Only the leader reports them.", "group")

	diskFree  = describe("disk_free_bytes", "Free space on the disk of the node's data.")
	diskTotal = describe("disk_total_bytes", "Size of the disk of the node's data.")
	diskLevel = describe("disk_level", "0: enough space, 1: low, 2: the shards are stopped.")
	memFree   = describe("memory_free_bytes", "What the node may still use of its memory.")
	memTotal  = describe("memory_total_bytes", "How much memory the node may use.")
	memLevel  = describe("memory_level", "0: enough memory, 1: low, 2: new instances are refused, 3: steps too.")
	syncs     = describe("log_sync_seconds", "Latency of the fsync of the Raft log.")
	clock     = describe("clock_offset_seconds", "How far the clock of this node is ahead of the median of the others.")
	logAhead  = describe("log_time_ahead_seconds", "How far the time in the Raft logs of this node is ahead of the cluster's clock; 0 up to 30 seconds.")

	certificates = describe("certificate_expiry_timestamp_seconds", "When the first of the certificates in use expires. The label says who connects: clients or nodes.", "callers")

	notifyWaiting   = describe("notifications_waiting", "Messages that the receiver has not accepted yet. Only the node that sends reports them.")
	notifyDelay     = describe("notifications_delay_seconds", "How long the oldest message that the receiver has not accepted has waited. Only the node that sends reports it.")
	notifyDelivered = describe("notifications_delivered_total", "Messages that the receiver accepted from this node.")
	notifyFailed    = describe("notifications_failed_total", "Attempts of this node to deliver a message that failed.")
	notifyDropped   = describe("notifications_dropped_total", "Messages that were dropped because no receiver accepted them for three days.")
	lastBackup      = describe("backup_last_success_timestamp_seconds", "When the last complete backup of the cluster began. Absent before the first one.")

	deviations = describe("deviations", "Kinds of deviations that nobody has reviewed, by specification. Only the leader of the catalog reports them.", "namespace", "specification")
)

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{buildInfo, ready, hasLeader, leading, term, voters, lag, halted, stalled, instances, awaiting,
		diskFree, diskTotal, diskLevel, memFree, memTotal, memLevel, syncs, clock, logAhead, certificates, lastBackup, notifyWaiting, notifyDelay, notifyDelivered, notifyFailed, notifyDropped, deviations,
		deviationsByState, deviationsFailing, blindSpots,
		steps, timeouts, withdrawn, cleared, results, heldSteps, lostSteps, lastStep, unlisted, applied, shards, restorePending, tokenExpiry, tokenLifetime} {
		out <- d
	}
	for _, d := range storageMetrics {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(buildInfo, 1, c.node.Version)
	for callers, end := range c.node.Certificates() {
		gauge(certificates, float64(end.Unix()), callers)
	}
	var leaders map[uint32]uint64
	if c.node.LeadersApplied != nil {
		leaders = c.node.LeadersApplied() // first, or the time of the calls would count as lag
	}
	s := c.node.Status()
	gauge(ready, one(s != nil))
	if s == nil {
		return
	}
	c.workflows(out)
	c.storage(out, gauge)
	c.cluster(gauge, time.Unix(0, s.GetTimeUnixNano()))
	for _, g := range s.GetGroups() {
		group := strconv.FormatUint(uint64(g.GetGroup()), 10)
		gauge(hasLeader, one(g.GetLeader() != ""), group)
		gauge(leading, one(g.GetLeading()), group)
		gauge(term, float64(g.GetTerm()), group)
		gauge(applied, float64(g.GetAppliedIndex()), group)
		gauge(lag, float64(max(leaders[g.GetGroup()], g.GetCommitIndex(), g.GetAppliedIndex())-g.GetAppliedIndex()), group)
		gauge(halted, one(g.GetError() != ""), group)
		gauge(stalled, one(g.GetStalled() != ""), group)
		if !g.GetLeading() {
			continue
		}
		gauge(voters, float64(len(g.GetVoters())), group)
		if g.GetGroup() == store.CatalogGroup {
			var all map[string]triage.Counts
			if c.node.Counts != nil {
				all = c.node.Counts()
				for namespace, counts := range all {
					listCounts(namespace, counts, gauge)
				}
			} else if c.node.Lists != nil {
				lists(c.node.Lists(), gauge)
			}
			c.deviations(all, gauge)
			continue
		}
		gauge(instances, float64(g.GetInstances()), group)
		gauge(awaiting, float64(g.GetAwaiting()), group)
	}
	if space := s.GetSpace(); space.GetTotalBytes() > 0 {
		gauge(diskFree, float64(space.GetFreeBytes()))
		gauge(diskTotal, float64(space.GetTotalBytes()))
		gauge(diskLevel, level(int32(space.GetLevel())))
	}
	if memory := s.GetMemory(); memory.GetTotalBytes() > 0 {
		gauge(memFree, float64(memory.GetFreeBytes()))
		gauge(memTotal, float64(memory.GetTotalBytes()))
		gauge(memLevel, level(int32(memory.GetLevel())))
	}
	if s.ClockOffsetNanos != nil {
		gauge(clock, float64(s.GetClockOffsetNanos())/1e9)
	}
	gauge(logAhead, float64(s.GetLogAheadNanos())/1e9)
	if n := s.GetNotifications(); n != nil {
		c.notifications(out, n, time.Unix(0, s.GetTimeUnixNano()))
	}
	if m := c.syncSeconds(); m != nil {
		out <- m
	}
}

func (c collector) notifications(out chan<- prometheus.Metric, n *typesv1.Notifications, now time.Time) {
	for d, v := range map[*prometheus.Desc]uint64{notifyDelivered: n.GetDelivered(), notifyFailed: n.GetFailedAttempts(), notifyDropped: n.GetDropped()} {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v))
	}
	if !n.GetSending() {
		return
	}
	delay := time.Duration(0)
	if n.GetWaiting() > 0 {
		delay = max(0, now.Sub(n.GetWaitingSince().AsTime()))
	}
	out <- prometheus.MustNewConstMetric(notifyWaiting, prometheus.GaugeValue, float64(n.GetWaiting()))
	out <- prometheus.MustNewConstMetric(notifyDelay, prometheus.GaugeValue, delay.Seconds())
}

// deviations adds up the versions of each specification. The catalog also has transitions whose steps are withdrawn or have not
// settled, and the counts of the lists do not.
func (c collector) deviations(lists map[string]triage.Counts, gauge func(*prometheus.Desc, float64, ...string)) {
	type spec struct{ namespace, name string }
	sum := map[spec]int{}
	for _, m := range c.node.Models() {
		sum[spec{m.Key.Namespace, m.Key.Name}] += m.Deviations
	}
	for s, n := range sum {
		if standing, known := lists[s.namespace].Unreviewed[s.name]; known {
			n = min(n, standing)
		}
		gauge(deviations, float64(n), s.namespace, s.name)
	}
}

// syncSeconds returns the histogram of the store in seconds, with fewer buckets: each one is a time series.
func (c collector) syncSeconds() prometheus.Metric {
	const every = 8
	h := c.node.Syncs()
	if h == nil {
		return nil
	}
	var m dto.Metric
	if err := h.Write(&m); err != nil || m.GetHistogram() == nil {
		return nil
	}
	buckets := map[float64]uint64{}
	for i, b := range m.GetHistogram().GetBucket() {
		if i%every == every-1 {
			buckets[b.GetUpperBound()/1e9] = b.GetCumulativeCount()
		}
	}
	return prometheus.MustNewConstHistogram(syncs, m.GetHistogram().GetSampleCount(), m.GetHistogram().GetSampleSum()/1e9, buckets)
}

func one(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

// level returns a level of disk space or memory as a metric. Both begin with "unknown" and "enough", which are 0.
func level(l int32) float64 { return float64(max(l, 1) - 1) }
