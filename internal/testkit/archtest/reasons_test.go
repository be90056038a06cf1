package archtest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/report/triage"
)

// exportedName matches an exported constant of a group, with a value such as "close_steps".
var exportedName = regexp.MustCompile(`(?m)^\t[A-Z]\w* += "([a-z_]+)"`)

// Commands and the web UI send people to this table with the name of a kind or a reason. So each name has one row, and each row a name.
// The row stands under the heading that these tools show for the name.
func TestTheManualExplainsAllThatIsNotChecked(t *testing.T) {
	rowsOf := map[string]int{triage.Rollout: 0, triage.Suspended: 0}
	for _, file := range []string{"report/triage/blind.go", "verdict/missingstep/reasons.go", "verdict/possible/possible.go"} {
		for _, m := range exportedName.FindAllStringSubmatch(read(t, "internal/"+file), -1) {
			rowsOf[m[1]] = 0
		}
	}
	var heading string
	tasks := triage.Tasks()
	for _, row := range rows(section(t, read(t, "docs/verdicts.md"), "Not checked")) {
		if cell := strings.TrimSpace(row[0]); strings.HasPrefix(cell, "**") {
			heading = strings.Trim(cell, "*")
			if len(tasks) == 0 || tasks[0].Heading != heading {
				t.Fatalf("docs/verdicts.md has the heading %q, where triage.Tasks goes on with %v", heading, tasks)
			}
			tasks = tasks[1:]
		}
		for _, m := range codeSpan.FindAllStringSubmatch(row[0], -1) {
			if _, known := rowsOf[m[1]]; !known {
				t.Errorf("docs/verdicts.md explains %s, which is neither a kind nor a reason", m[1])
			}
			if want := triage.Heading(triage.TaskOf(m[1])); want != heading {
				t.Errorf("docs/verdicts.md has %s under %q, and the guides of package triage under %q", m[1], heading, want)
			}
			rowsOf[m[1]]++
		}
	}
	for name, count := range rowsOf {
		if count != 1 {
			t.Errorf("docs/verdicts.md has %d rows for %s: write one, with the cause and what to do", count, name)
		}
	}
}
