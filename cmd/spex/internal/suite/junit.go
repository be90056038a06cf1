package suite

import (
	"fmt"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// writeJUnit writes the file of --junit, with a test case for each finding. What neither passes nor fails is skipped.
func (o *Options) writeJUnit(result resultJSON) error {
	findings := result.Findings
	if result.Status != 0 {
		findings = append(findings, findingJSON{Name: "the command succeeds", Text: fmt.Sprintf("exit status %d", result.Status), Fails: true})
	}
	var cases []cli.JUnitCase
	for _, f := range findings {
		c := cli.JUnitCase{Class: strings.TrimRight("spex."+f.Namespace+"."+f.Spec, "."), Name: f.Name, Message: f.Text}
		if f.Known {
			c.Message = "Known: " + c.Message
		}
		if f.ID != "" {
			c.Message += " [id " + f.ID + "]"
		}
		switch {
		case f.Fails:
			c.Result = cli.JUnitFailed
		case f.Kind != kindChecked:
			c.Result = cli.JUnitSkipped
		}
		cases = append(cases, c)
	}
	return cli.WriteJUnit(o.junit, cases)
}
