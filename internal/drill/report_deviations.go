package drill

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/wording"
)

// maxShown is how many deviations of one window WriteText lists.
const maxShown = 10

// writeDeviations lists the deviations of other instances for each fault.
func (r *Report) writeDeviations(b *strings.Builder) {
	d := r.Deviations
	if d == nil {
		return
	}
	b.WriteString("\nDEVIATIONS OF YOUR INSTANCES\n")
	for i, found := range d.ByFault {
		f := r.Outages[i].Fault
		lasted := fmt.Sprintf("for %s", rounded(f.End-f.Begin))
		if f.Error != "" {
			lasted = "which failed"
		}
		fmt.Fprintf(b, "%s, %s: %s\n", f.name(), lasted, found.summary())
		if f.Proof != "" {
			fmt.Fprintf(b, "  %s\n", f.Proof)
		} else if f.Error == "" && !f.Verified() {
			b.WriteString("  Spex has not verified that this fault took effect\n")
		}
		found.write(b, func(one Deviation) string { return r.describeWait(one, i) })
	}
	outside := "before the first fault"
	if len(d.ByFault) == 0 {
		outside = "during the drill"
	}
	fmt.Fprintf(b, "%s: %s\n", outside, d.Outside.summary())
	d.Outside.write(b, func(Deviation) string { return "" })
	for _, line := range d.Checked {
		fmt.Fprintf(b, "%s\n", line)
	}
	if d.Missing != "" {
		fmt.Fprintf(b, "SOME MAY BE MISSING: %s\n", d.Missing)
	}
}

// describeWait names the later faults that the wait of a deviation spans, or returns "" if there are none.
func (r *Report) describeWait(d Deviation, under int) string {
	var names []string
	for _, i := range r.LaterFaults(d, under) {
		names = append(names, r.Outages[i].Fault.name())
	}
	if len(names) == 0 {
		return ""
	}
	return "its wait also spans " + strings.Join(names, ", ")
}

// name tells the fault from all others of a drill.
func (f Fault) name() string { return fmt.Sprintf("%s %s at %s", f.Kind, f.target(), rounded(f.Begin)) }

// target names the node or service of the fault.
func (f Fault) target() string {
	if f.Service {
		return "service " + f.Node
	}
	return f.Node
}

func (f Found) summary() string {
	text := "no deviation"
	if f.Count > 0 {
		text = wording.Count(f.Count, "deviation")
	}
	if len(f.Possible) > 0 {
		text += ", and " + wording.Count(len(f.Possible), "possible deviation")
	}
	return text
}

// write lists the deviations and then the possible ones, one on each line. Each explanation stands once, below the
// first deviation that has it. The text of describeWait, if any, stands below each.
func (f Found) write(b *strings.Builder, describeWait func(Deviation) string) {
	told := map[string]bool{"": true}
	line := func(d Deviation, more string) {
		fmt.Fprintf(b, "  %s  %s/%s  %s#%d  %s%s\n", rounded(d.At), safetext.Visible(d.Namespace), safetext.Visible(d.Spec), safetext.Visible(d.Instance), d.Seq, safetext.Visible(cmp.Or(d.Title, d.What)), more)
		if !told[d.Why] {
			fmt.Fprintf(b, "      %s\n", safetext.Visible(d.Why))
			told[d.Why] = true
		}
		wait := describeWait(d)
		if wait != "" {
			fmt.Fprintf(b, "      %s\n", wait)
		}
	}
	for _, d := range f.First[:min(len(f.First), maxShown)] {
		line(d, "")
	}
	if f.Count > maxShown {
		fmt.Fprintf(b, "  and %d more\n", f.Count-maxShown)
	}
	for _, p := range f.Possible[:min(len(f.Possible), maxShown)] {
		line(p.First, " ("+wording.Count(p.Instances, "instance")+")")
	}
	if len(f.Possible) > maxShown {
		fmt.Fprintf(b, "  and %s\n", wording.Count(len(f.Possible)-maxShown, "more possible deviation"))
	}
}
