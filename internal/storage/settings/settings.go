// Package settings has what an operator may change while the cluster runs.
package settings

import (
	"strings"
	"time"

	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// DedupeWindow is the default of Settings.RequestWindow: how long a shard remembers the request ids of an
// identifier, and keeps a tombstone, by the time of its log entries. MinRemembered and MaxRemembered are exceptions.
const DedupeWindow = 24 * time.Hour

const (
	// MinRemembered is the number of request ids of an identifier that are remembered however old they are.
	MinRemembered = 64
	// MaxRemembered is the most request ids that a shard remembers for one identifier. An id may carry the time at which it was made. The
	// shard answers OUTCOME_UNKNOWN to an id that is no newer than a forgotten one, so a very late retry may fail, but is never applied
	// twice. A forgotten id from a fast clock blocks only itself. A very late retry whose id carries no time counts as a new request.
	MaxRemembered = 1024
)

// MaxSpecificationVersions bounds the versions of specifications in the catalog, over all namespaces.
const MaxSpecificationVersions = 10_000

const (
	// MinRequestWindow and MaxRequestWindow bound how long request ids and tombstones are remembered;
	// DedupeWindow is the default.
	MinRequestWindow, MaxRequestWindow = 5 * time.Minute, 30 * 24 * time.Hour
	// DefaultReportRetention is how many reports of each class a shard keeps by default.
	DefaultReportRetention = reports.DefaultRetention
	// MinReportRetention and MaxReportRetention bound Settings.ReportRetention.
	MinReportRetention, MaxReportRetention = 100, 100_000
	// DefaultTombstones is how many tombstones a shard keeps; see Settings.Tombstones.
	DefaultTombstones = 1_000_000
	// MinTombstones and MaxTombstones bound Settings.Tombstones.
	MinTombstones, MaxTombstones = 1_000, 10_000_000
	// DefaultSpecVersions is how many versions of a specification the catalog keeps by default even if nothing
	// refers to them. The newest version counts too.
	DefaultSpecVersions = 20
	// MinSpecVersions and MaxSpecVersions bound Settings.SpecVersions.
	MinSpecVersions, MaxSpecVersions = 1, MaxSpecificationVersions
)

// The default and the bounds of Settings.SettleTime. After the longest time, a finding has settled in any case.
const defaultSettleTime, minSettleTime, maxSettleTime = 10 * time.Second, time.Second, 5 * time.Minute

// TracePlaceholder stands for the id of a trace in Settings.TraceURL.
const TracePlaceholder = "{trace_id}"

// maxTraceURL bounds the bytes of Settings.TraceURL.
const maxTraceURL = 2048

// Settings are what an operator may change while the cluster runs, mostly how much of the past is kept. The zero value
// of a field stands for its default.
type Settings struct {
	// ReportRetention is how many reports of each class a shard keeps for watches.
	ReportRetention uint64
	// RequestWindow is how long a shard remembers request ids, and the tombstones of deleted and pruned
	// instances, by the time of its log entries.
	RequestWindow time.Duration
	// Tombstones is how many tombstones a shard keeps. Two kinds stay however many there are: tombstones
	// younger than MinRequestWindow, and those that remember a request id without a time.
	Tombstones uint64
	// SpecVersions is how many versions of a specification are kept, the newest included. An older version
	// stays as long as a shard has an instance or a tombstone of it.
	SpecVersions uint64
	// AutoSplit lets the cluster split shards by itself when it has too few for its nodes.
	AutoSplit bool
	// TraceURL is the address of a trace, with TracePlaceholder in place of its id.
	TraceURL string
	// SettleTime is how long notifications, alerts and gates wait for a late step that withdraws a finding: 1 second to 5 minutes.
	SettleTime time.Duration
}

// WithDefaults returns the settings with the defaults in place of zeros.
func (s Settings) WithDefaults() Settings {
	or := func(v *uint64, def uint64) {
		if *v == 0 {
			*v = def
		}
	}
	or(&s.ReportRetention, DefaultReportRetention)
	or(&s.Tombstones, DefaultTombstones)
	or(&s.SpecVersions, DefaultSpecVersions)
	if s.RequestWindow == 0 {
		s.RequestWindow = DedupeWindow
	}
	if s.SettleTime == 0 {
		s.SettleTime = defaultSettleTime
	}
	return s
}

// Check returns an error for the first setting that is out of bounds.
func (s Settings) Check() *refusal.Error {
	set := s.WithDefaults()
	for _, f := range []struct {
		name       string
		v, lo, hi  uint64
		asDuration bool
	}{
		{"report_retention", set.ReportRetention, MinReportRetention, MaxReportRetention, false},
		{"request_window", uint64(max(set.RequestWindow, 0)), uint64(MinRequestWindow), uint64(MaxRequestWindow), true},
		{"tombstones", set.Tombstones, MinTombstones, MaxTombstones, false},
		{"spec_versions", set.SpecVersions, MinSpecVersions, MaxSpecVersions, false},
	} {
		switch {
		case f.v >= f.lo && f.v <= f.hi:
		case f.asDuration:
			return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the setting %s is %s: it must be %s to %s", f.name, set.RequestWindow, MinRequestWindow, MaxRequestWindow)
		default:
			return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the setting %s is %d: it must be %d to %d", f.name, f.v, f.lo, f.hi)
		}
	}
	if set.SettleTime < minSettleTime || set.SettleTime > maxSettleTime {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the setting settle_time is %s: it must be %s to %s", set.SettleTime, minSettleTime, maxSettleTime)
	}
	return checkTraceURL(s.TraceURL)
}

// checkTraceURL allows the id only after the host: any writer chooses the id, and must not choose where a link leads.
func checkTraceURL(address string) *refusal.Error {
	scheme, rest, _ := strings.Cut(address, "://")
	host, path, _ := strings.Cut(rest, "/")
	onWeb := scheme == "http" || scheme == "https"
	fixedHost := host != "" && !strings.Contains(host, TracePlaceholder)
	valid := onWeb && fixedHost && strings.Contains(path, TracePlaceholder)
	if address == "" || valid && len(address) <= maxTraceURL {
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
		"the setting trace_url is %.80q: give an http or https address of up to %d bytes with %s after the host, such as https://jaeger.example.org/trace/%[3]s",
		address, maxTraceURL, TracePlaceholder)
}

// Proto returns the form of the settings that commands and snapshots carry.
func (s Settings) Proto() *statev1.Settings {
	return &statev1.Settings{
		ReportRetention: s.ReportRetention, RequestWindowNanos: int64(s.RequestWindow), Tombstones: s.Tombstones, SpecVersions: s.SpecVersions,
		AutoSplit: s.AutoSplit, TraceUrl: s.TraceURL, SettleTimeNanos: int64(s.SettleTime),
	}
}

// Of is the inverse of Proto.
func Of(s *statev1.Settings) Settings {
	return Settings{
		ReportRetention: s.GetReportRetention(), RequestWindow: time.Duration(s.GetRequestWindowNanos()),
		Tombstones: s.GetTombstones(), SpecVersions: s.GetSpecVersions(), AutoSplit: s.GetAutoSplit(), TraceURL: s.GetTraceUrl(),
		SettleTime: time.Duration(s.GetSettleTimeNanos()),
	}
}

// Retention returns the command that sets the retention of a shard to the settings.
func (s Settings) Retention() *statev1.SetRetention {
	return &statev1.SetRetention{Reports: s.ReportRetention, RequestWindowNanos: int64(s.RequestWindow), Tombstones: s.Tombstones}
}
