package fsm

import (
	"time"

	"github.com/spexio/spex/fsm/settings"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/oldids"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The bounds and the defaults of Settings.
const (
	DedupeWindow                           = settings.DedupeWindow
	MinRequestWindow, MaxRequestWindow     = settings.MinRequestWindow, settings.MaxRequestWindow
	DefaultReportRetention                 = settings.DefaultReportRetention
	MinReportRetention, MaxReportRetention = settings.MinReportRetention, settings.MaxReportRetention
	DefaultTombstones                      = settings.DefaultTombstones
	MinTombstones, MaxTombstones           = settings.MinTombstones, settings.MaxTombstones
	DefaultSpecVersions                    = settings.DefaultSpecVersions
	MinSpecVersions, MaxSpecVersions       = settings.MinSpecVersions, settings.MaxSpecVersions
	MaxSpecificationVersions               = settings.MaxSpecificationVersions
)

// Settings are what an operator may change while the cluster runs.
type Settings = settings.Settings

// SettingsOf is the inverse of Settings.Proto.
func SettingsOf(s *statev1.Settings) Settings { return settings.Of(s) }

// applySettings changes the settings that are present.
func (c *Catalog) applySettings(g *statev1.ChangeSettings) Result {
	next := c.settings
	for _, f := range []struct {
		to   *uint64
		from *uint64
	}{{&next.ReportRetention, g.ReportRetention}, {&next.Tombstones, g.Tombstones}, {&next.SpecVersions, g.SpecVersions}} {
		if f.from != nil {
			*f.to = *f.from
		}
	}
	if g.RequestWindowNanos != nil {
		next.RequestWindow = time.Duration(g.GetRequestWindowNanos())
	}
	if g.TraceUrl != nil {
		next.TraceURL = g.GetTraceUrl()
	}
	if g.SettleTimeNanos != nil {
		next.SettleTime = time.Duration(g.GetSettleTimeNanos())
	}
	if g.AutoSplit != nil {
		next.AutoSplit = g.GetAutoSplit()
	}
	if err := next.Check(); err != nil {
		return Result{Err: err}
	}
	changed := next != c.settings
	c.settings = next
	c.reports.Retain(next.ReportRetention)
	return c.done(0, changed)
}

// requestRetention has the cluster's settings that the shard follows, and the time of the newest request that the shard
// has forgotten because of these settings.
type requestRetention struct {
	// window is how long requests are remembered.
	window time.Duration
	// tombstones is how many tombstones the shard keeps; 0 means the default.
	tombstones uint64
	// forgotten is the newest time, in Unix nanoseconds, of requests that the shard has forgotten with their
	// tombstones. Before feature.ResetTime it only counts those that are within the window: the window has grown
	// since, or there were too many tombstones.
	forgotten int64
	// gone says whose requests the shard has forgotten, from feature.OldRequests on.
	gone oldids.DroppedWindows
}

// forgetOutside counts every request as forgotten that is outside the window at a time. It is for a state that may not have
// noted which requests it forgot.
func (r *requestRetention) forgetOutside(now int64) {
	r.forgotten = max(r.forgotten, now-int64(r.requestWindow()))
}

func (r *requestRetention) requestWindow() time.Duration {
	if r.window == 0 {
		return DedupeWindow
	}
	return r.window
}

func (r *requestRetention) maxTombstones() int {
	if r.tombstones == 0 {
		return DefaultTombstones
	}
	return int(r.tombstones)
}

// applyRetention adopts the settings of the cluster. If the request window becomes shorter, the shard forgets
// the requests outside it while it applies the next entries. If the window becomes longer, the shard cannot
// remember forgotten requests again, and continues to refuse them.
func (s *Shard) applyRetention(c *statev1.SetRetention) Result {
	set := Settings{ReportRetention: c.GetReports(), RequestWindow: time.Duration(c.GetRequestWindowNanos()), Tombstones: c.GetTombstones()}
	if err := set.Check(); err != nil {
		return Result{Err: err}
	}
	if s.machine.level < feature.ResetTime {
		s.retention.forgetOutside(s.machine.now)
	}
	s.retention.window, s.retention.tombstones = set.RequestWindow, set.Tombstones
	s.judge.reports.Retain(set.ReportRetention)
	return Result{}
}

// Retention returns the settings that the shard follows. As in the command that set them, 0 stands for the
// default.
func (s *Shard) Retention() Settings {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	return Settings{ReportRetention: s.judge.reports.Numbers().Retention, RequestWindow: s.retention.window, Tombstones: s.retention.tombstones}
}

// Follows reports whether the shard has adopted the settings of the cluster.
func (s *Shard) Follows(cluster Settings) bool {
	cluster.SpecVersions, cluster.AutoSplit = 0, false
	cluster.TraceURL, cluster.SettleTime = "", 0
	return s.Retention() == cluster
}
