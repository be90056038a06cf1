package drill

import (
	"cmp"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
)

// ReportJSON is the report of a drill.
type ReportJSON struct {
	OK         bool                 `json:"ok"`                 // the exit status is 0
	Incomplete *string              `json:"incomplete"`         // why the drill could not finish as requested
	Seed       uint64               `json:"seed"`               // for `--seed`; up to 2^64
	Started    string               `json:"started"`            // the time of the first call
	DurationMS float64              `json:"duration_ms"`        // how long the drill sent calls; with `--no-load`: how long it watched
	Counts     drillCountsJSON      `json:"counts"`             // the workload
	P50Millis  float64              `json:"p50_ms"`             // median latency of acknowledged writes
	P99Millis  float64              `json:"p99_ms"`             // its 99th percentile
	MaxMillis  float64              `json:"max_ms"`             // its maximum
	Splits     *drillSplitsJSON     `json:"splits"`             // null without `--split-to`
	Faults     []drillFaultJSON     `json:"faults"`             // the faults, in order
	Outages    []drillOutageJSON    `json:"outages"`            // the outages by kind of fault
	Checks     []string             `json:"checks"`             // the names of the checks
	Linearized int                  `json:"linearized"`         // instances whose calls were checked for an order
	Undecided  int                  `json:"undecided"`          // instances whose check took too long
	Violations []drillViolationJSON `json:"violations"`         // the broken promises
	Outside    *drillFoundJSON      `json:"deviations_outside"` // those from before the first fault; null if not watched
	Missing    *string              `json:"deviations_missing"` // why some deviations may be missing
	Checked    []string             `json:"deviations_checked"` // what was checked of your specifications, and what was not, as in the text

	Lost *view.LostListJSON `json:"lost_commits"` // what the databases of outboxes have lost during the drill; null if not watched

	NotJudged *string `json:"not_judged"` // why a fault may have done harm unnoticed, such as a deadline after `--patience`
}

type drillCountsJSON struct {
	Operations   int `json:"operations"`   // calls; a listing counts once for each instance in it
	Instances    int `json:"instances"`    // instances of the drill
	Acknowledged int `json:"acknowledged"` // acknowledged writes
	Refused      int `json:"refused"`      // calls that certainly changed nothing
	Unknown      int `json:"unknown"`      // writes with an unknown outcome
	Unresolved   int `json:"unresolved"`   // requests whose outcome never became known
	Retries      int `json:"retries"`      // calls with the request id of an earlier one
}

type drillSplitsJSON struct {
	From  int `json:"from"`  // the number of shards before
	To    int `json:"to"`    // the number of shards afterwards
	Moved int `json:"moved"` // instances that went to a new shard while they were in use
}

type drillFaultJSON struct {
	Kind         string          `json:"kind"`        // the kind of fault
	Node         string          `json:"node"`        // the node or service
	Leaderships  int             `json:"leaderships"` // shards that the node led just before
	BeginMillis  float64         `json:"begin_ms"`    // when the fault began
	EndMillis    float64         `json:"end_ms"`      // when it ended
	WholeMillis  *float64        `json:"whole_ms"`    // when every replica was up to date, or the service ran again
	OutageMillis float64         `json:"outage_ms"`   // the longest time without an acknowledged write to a shard, up to the next fault
	Shard        uint32          `json:"shard"`       // that shard
	MedianMillis float64         `json:"median_ms"`   // the median of this time over all shards
	Open         bool            `json:"open"`        // some shard had no further acknowledged write
	Error        *string         `json:"error"`       // why the fault could not be caused or ended
	Service      bool            `json:"service"`     // `node` names one of your services
	Proof        *string         `json:"proof"`       // what the agent observed of the process
	Verified     bool            `json:"verified"`    // Spex has checked that the fault took effect
	Deviations   *drillFoundJSON `json:"deviations"`  // those that belong to the fault; null if not watched, as with `--dev`
}

// drillFoundJSON has the first deviations of a period, and how many there were.
type drillFoundJSON struct {
	Count int                  `json:"count"` // how many there were
	First []drillDeviationJSON `json:"first"` // the first 100

	Possible []drillPossibleJSON `json:"possible"` // the first 100 possible deviations, which `count` leaves out
}

// drillPossibleJSON is a possible deviation, as the first of its instances in a period got it.
type drillPossibleJSON struct {
	drillDeviationJSON
	Instances int `json:"instances"` // how many instances got it in the period
}

type drillDeviationJSON struct {
	AtMillis  float64 `json:"at_ms"` // when it happened
	Kind      string  `json:"kind"`  // the kind of the report
	Namespace string  `json:"namespace"`
	Spec      string  `json:"spec"`
	Instance  string  `json:"instance"`
	Seq       uint64  `json:"seq"`
	What      string  `json:"what"` // what happened
	Why       *string `json:"why"`  // why that is wrong
	ID        string  `json:"id"`   // its id in `spex deviations`

	Wait        *drillWaitJSON `json:"wait"`         // null unless a deadline or timeout was missed
	LaterFaults []int          `json:"later_faults"` // the later faults that the wait also spans, as indexes of `faults`, from 0
}

// drillWaitJSON is the time that an instance had for a step.
type drillWaitJSON struct {
	BeginMillis float64 `json:"begin_ms"` // when it began; negative if that was before the drill
	DueMillis   float64 `json:"due_ms"`   // when it ran out
}

type drillOutageJSON struct {
	Kind         string  `json:"kind"`      // the kind of fault
	Rounds       int     `json:"rounds"`    // how often it was made
	MedianMillis float64 `json:"median_ms"` // the median outage
	P90Millis    float64 `json:"p90_ms"`    // the 90th percentile
	P99Millis    float64 `json:"p99_ms"`    // the 99th percentile
	MaxMillis    float64 `json:"max_ms"`    // the longest
}

type drillViolationJSON struct {
	Check    string  `json:"check"` // the name of the check
	Instance *string `json:"instance"`
	Detail   string  `json:"detail"` // what it found, human-readable
}

// inMillis returns a duration in milliseconds, with the precision of microseconds.
func inMillis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// drillFound converts the deviations that are listed under a fault of a report. For those outside, under is past the last fault.
func drillFound(r *drill.Report, f drill.Found, under int) *drillFoundJSON {
	convert := func(d drill.Deviation) drillDeviationJSON {
		out := drillDeviationJSON{
			AtMillis: inMillis(d.At), Kind: d.Kind, Namespace: d.Namespace, Spec: d.Spec, Instance: d.Instance, Seq: d.Seq,
			What: d.What, Why: cli.Optional(d.Why), ID: d.ID, LaterFaults: append([]int{}, r.LaterFaults(d, under)...),
		}
		if d.Wait != (drill.Wait{}) {
			out.Wait = &drillWaitJSON{inMillis(d.Wait.Begin), inMillis(d.Wait.Due)}
		}
		return out
	}
	possible := cli.MapSlice(f.Possible, func(p drill.Possible) drillPossibleJSON {
		return drillPossibleJSON{convert(p.First), p.Instances}
	})
	return &drillFoundJSON{f.Count, cli.MapSlice(f.First, convert), possible}
}

func drillReport(r *drill.Report) ReportJSON {
	v := cmp.Or(r.Verdict, &drill.Verdict{}) // a drill without load has none
	c := v.Counts
	out := ReportJSON{
		Incomplete: cli.Optional(r.Incomplete), Seed: r.Seed, Started: r.Started.UTC().Format(time.RFC3339Nano), DurationMS: inMillis(r.Duration),
		Counts:    drillCountsJSON{c.Operations, c.Instances, c.Acknowledged, c.Refused, c.Unknown, c.Unresolved, c.Retries},
		P50Millis: inMillis(r.Latency.P50), P99Millis: inMillis(r.Latency.P99), MaxMillis: inMillis(r.Latency.Worst),
		Faults: []drillFaultJSON{}, Outages: []drillOutageJSON{}, Violations: []drillViolationJSON{},
		Checks: r.Checks, Linearized: v.Linearized, Undecided: v.Undecided,
	}
	if g := r.Growth; g != nil {
		out.Splits = &drillSplitsJSON{g.From, g.To, r.Moved}
	}
	if out.Checked = []string{}; r.Deviations != nil {
		out.Checked = append(out.Checked, r.Deviations.Checked...)
		out.Outside, out.Missing = drillFound(r, r.Deviations.Outside, len(r.Outages)), cli.Optional(r.Deviations.Missing)
	}
	for i, o := range r.Outages {
		f := drillFaultJSON{
			Kind: string(o.Fault.Kind), Node: o.Fault.Node, Leaderships: o.Fault.Leaderships, BeginMillis: inMillis(o.Fault.Begin), EndMillis: inMillis(o.Fault.End),
			OutageMillis: inMillis(o.Worst), Shard: o.Shard, MedianMillis: inMillis(o.Median), Open: o.Open, Error: cli.Optional(o.Fault.Error),
			Service: o.Fault.Service, Proof: cli.Optional(o.Fault.Proof), Verified: o.Fault.Verified(),
		}
		if r.Deviations != nil {
			f.Deviations = drillFound(r, r.Deviations.ByFault[i], i)
		}
		if o.Fault.Whole > 0 {
			whole := inMillis(o.Fault.Whole)
			f.WholeMillis = &whole
		}
		out.Faults = append(out.Faults, f)
	}
	for _, u := range r.Unavailability {
		out.Outages = append(out.Outages, drillOutageJSON{string(u.Kind), u.Rounds, inMillis(u.Median), inMillis(u.P90), inMillis(u.P99), inMillis(u.Worst)})
	}
	for _, one := range v.Violations {
		out.Violations = append(out.Violations, drillViolationJSON{one.Check, cli.Optional(one.Instance), one.Detail})
	}
	return out
}
