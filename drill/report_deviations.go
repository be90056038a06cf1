package drill

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spexio/spex/internal/text/termtext"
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
		fmt.Fprintf(b, "%s %s at %s, %s: %s\n", f.Kind, f.target(), rounded(f.Begin), lasted, found.summary())
		if f.Proof != "" {
			fmt.Fprintf(b, "  %s\n", f.Proof)
		}
		found.write(b)
	}
	if len(d.ByFault) > 0 {
		fmt.Fprintf(b, "at any other time: %s\n", d.Outside.summary())
	} else {
		fmt.Fprintf(b, "during the drill: %s\n", d.Outside.summary())
	}
	d.Outside.write(b)
	for _, line := range d.Checked {
		fmt.Fprintf(b, "%s\n", line)
	}
	if d.Missing != "" {
		fmt.Fprintf(b, "SOME MAY BE MISSING: %s\n", d.Missing)
	}
}

// target names the node or service of the fault.
func (f Fault) target() string {
	if f.Service {
		return "service " + f.Node
	}
	return f.Node
}

func (f Found) summary() string {
	switch f.Count {
	case 0:
		return "no deviation"
	case 1:
		return "1 deviation"
	}
	return fmt.Sprintf("%d deviations", f.Count)
}

// write lists the deviations, one on each line. Each explanation stands once, below the
// first deviation that has it.
func (f Found) write(b *strings.Builder) {
	told := map[string]bool{"": true}
	for i, d := range f.First {
		if i == maxShown {
			break
		}
		fmt.Fprintf(b, "  %s  %s/%s  %s#%d  %s\n", rounded(d.At), termtext.Visible(d.Namespace), termtext.Visible(d.Spec), termtext.Visible(d.Instance), d.Seq, termtext.Visible(cmp.Or(d.Title, d.What)))
		if !told[d.Why] {
			fmt.Fprintf(b, "      %s\n", termtext.Visible(d.Why))
			told[d.Why] = true
		}
	}
	if f.Count > maxShown {
		fmt.Fprintf(b, "  and %d more\n", f.Count-maxShown)
	}
}
