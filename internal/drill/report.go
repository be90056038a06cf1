package drill

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/text/wording"
)

// Report is the result of a drill.
type Report struct {
	// Seed is the seed of the workload, Duration how long the workload made calls.
	Seed     uint64
	Started  time.Time
	Duration time.Duration
	// OK is set if the cluster kept all promises.
	OK bool
	// Incomplete states why the drill did not test everything that it was asked to test,
	// "" if it did. NewReport sets it if a fault could not be made or undone, if the clients
	// had no step acknowledged or no read answered, or if replicas could not be compared. The
	// caller may set it for another reason.
	Incomplete string
	// Checks are the names of the checks that were made.
	Checks []string
	*Verdict
	// Latency is the latency of acknowledged writes.
	Latency        Latency
	Unavailability []Unavailability
	Outages        []Outage
	// Growth is nil unless the drill has split shards. Moved counts the instances that went
	// to another shard between two calls.
	Growth *Growth
	Moved  int
	// Deviations has the deviations of other instances during the drill. Its ByFault has
	// one element for each of Outages. Only a caller that watched these instances sets
	// Deviations; otherwise it is nil.
	Deviations *Deviations
}

// Latency summarizes how long answers took.
type Latency struct {
	P50   time.Duration
	P99   time.Duration
	Worst time.Duration
}

// NewReport computes the report from the history, the verdict and the faults.
func NewReport(h *History, v *Verdict, faults []Fault) *Report {
	r := &Report{Seed: h.Seed, Started: h.Start, Duration: h.Duration, OK: v.OK(), Checks: slices.DeleteFunc(Checks(), func(c string) bool { return slices.Contains(v.Skipped, c) }), Verdict: v}
	if v.Violations == nil {
		v.Violations = []Violation{}
	}
	var took []time.Duration
	for _, ops := range [][]Operation{h.Operations, h.Probes} {
		for i := range ops {
			if o := &ops[i]; o.Outcome == OK && o.Kind.writes() {
				took = append(took, o.Return-o.Call)
			}
		}
	}
	r.Latency = Latency{Quantile(took, 0.5), Quantile(took, 0.99), Quantile(took, 1)}
	r.Growth, r.Moved = h.Growth, h.moved()
	r.Outages = Outages(h, faults)
	r.Unavailability = Unavailabilities(r.Outages)
	r.Incomplete = cmp.Or(incomplete(faults), unanswered(h), uncompared(v))
	return r
}

// unanswered says which answers the checks need and the history lacks, "" if none. The calls of probes are not linearized.
func unanswered(h *History) string {
	isWrite := func(o Operation) bool { return o.Outcome == OK && o.Kind.writes() }
	isStep := func(o Operation) bool { return o.Outcome == OK && o.Kind == Step }
	isRead := func(o Operation) bool { return o.Outcome == OK && !o.Kind.writes() }
	const remedy = ", so see 'spex cluster status', or let the drill run longer"
	switch {
	case !slices.ContainsFunc(h.Operations, isWrite) && !slices.ContainsFunc(h.Probes, isWrite):
		return "no write was acknowledged" + remedy
	case !slices.ContainsFunc(h.Operations, isStep):
		return "no step of its clients was acknowledged" + remedy
	case !slices.ContainsFunc(h.Operations, isRead):
		return "no read was answered" + remedy
	}
	return ""
}

// uncompared describes the groups whose replicas could not be compared, "" if there are none.
func uncompared(v *Verdict) string {
	if len(v.Uncompared) == 0 {
		return ""
	}
	return "the states of some replicas could not be compared, so try again while other clients write less: " +
		strings.Join(v.Uncompared, "; ")
}

// incomplete describes the faults that could not be made or undone, "" if there are none.
func incomplete(faults []Fault) string {
	failed, last := 0, ""
	for _, f := range faults {
		if f.Error != "" {
			failed, last = failed+1, f.Error
		}
	}
	if failed == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d faults could not be made or undone, the last of them: %s", failed, len(faults), last)
}

// maxListed is how many violations WriteText lists.
const maxListed = 50

// WriteText writes the report for people. Without a Verdict, as in a drill without a workload, it writes only the deviations.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "drill of %s, seed %d\n", rounded(r.Duration), r.Seed)
	if r.Verdict == nil {
		r.writeDeviations(&b)
		_, err := io.WriteString(w, safetext.Lines(steptext.Prose(b.String())+"\n"))
		return err
	}
	c := r.Counts
	fmt.Fprintf(&b, "  %d operations on %d instances: %d writes acknowledged, %d calls refused, %d outcomes unknown (%d to the end), %d retries\n",
		c.Operations, c.Instances, c.Acknowledged, c.Refused, c.Unknown, c.Unresolved, c.Retries)
	fmt.Fprintf(&b, "  acknowledged after %s (median), %s (99 %%), %s (worst)\n", rounded(r.Latency.P50), rounded(r.Latency.P99), rounded(r.Latency.Worst))
	if g := r.Growth; g != nil {
		fmt.Fprintf(&b, "  split from %d to %d shards: %d instances went to a new shard while they were in use\n", g.From, g.To, r.Moved)
	}
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	if len(r.Outages) > 0 {
		fmt.Fprint(t, "\nFAULT\tTARGET\tAT\tFOR\tWHOLE AFTER\tLED\tNO WRITE TO A SHARD FOR\n")
	}
	for _, o := range r.Outages {
		f := o.Fault
		whole, note := "-", ""
		if f.Whole > 0 {
			whole = rounded(f.Whole - f.Begin).String()
		}
		if o.Open {
			note = " and to the end"
		}
		if f.Error != "" {
			note += "  FAILED: " + f.Error
		}
		led, silent := fmt.Sprint(f.Leaderships), fmt.Sprintf("%s (shard %d; median of all %s)", rounded(o.Worst), o.Shard, rounded(o.Median))
		if f.Service {
			led, silent = "-", "-"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s%s\n", f.Kind, f.target(), rounded(f.Begin), rounded(f.End-f.Begin), whole, led, silent, note)
	}
	if len(r.Unavailability) > 0 {
		fmt.Fprint(t, "\nUNAVAILABLE\tROUNDS\tMEDIAN\t90 %\t99 %\tWORST\n")
	}
	for _, u := range r.Unavailability {
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%s\t%s\n", u.Kind, u.Rounds, rounded(u.Median), rounded(u.P90), rounded(u.P99), rounded(u.Worst))
	}
	_ = t.Flush() // cannot fail: it writes into b
	r.writeDeviations(&b)
	b.WriteString("\n")
	if r.Incomplete != "" {
		fmt.Fprintf(&b, "THE DRILL COULD NOT FINISH AS REQUESTED: %s.\n", r.Incomplete)
	}
	if r.OK {
		result := "Every promise was kept"
		if r.Incomplete != "" {
			result = "No broken promise was found in what was checked"
		}
		fmt.Fprintf(&b, "%s: %d checks, %d instances linearized (the slowest in %s).\n",
			result, len(r.Checks), r.Linearized, rounded(r.Slowest))
	} else {
		fmt.Fprintf(&b, "PROMISES ARE BROKEN by Spex: %s, seen by %s.\n", wording.Count(len(r.Violations), "case"), strings.Join(r.Broken(), ", "))
	}
	for i, v := range r.Violations {
		if i == maxListed {
			fmt.Fprintf(&b, "  and %d more\n", len(r.Violations)-i)
			break
		}
		fmt.Fprintf(&b, "  %s\n", v)
	}
	_, err := io.WriteString(w, safetext.Lines(steptext.Prose(b.String())))
	return err
}

// rounded keeps about three digits.
func rounded(d time.Duration) time.Duration {
	switch {
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond)
	case d >= 100*time.Millisecond:
		return d.Round(time.Millisecond)
	default:
		return d.Round(10 * time.Microsecond)
	}
}

// Marks returns the faults of the report for WriteHTML.
func (r *Report) Marks() []Marking {
	var list []Marking
	for _, o := range r.Outages {
		list = append(list, Marking{Label: string(o.Fault.Kind) + " " + o.Fault.target(), Begin: o.Fault.Begin, End: max(o.Fault.End, o.Fault.Begin)})
	}
	return list
}
