package instance

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// A long list is printed in parts, with one header, and as one list of JSON.
func TestLongListsArePrintedInParts(t *testing.T) {
	for _, format := range []cli.Format{cli.OutputTable, cli.OutputJSON} {
		var out strings.Builder
		a := &cli.App{Stdout: &out, Env: func(string) string { return "" }}
		a.Options.Output = format
		l := newInstanceList(a, 0)
		const n = 2*instancePage + 1
		for i := range n {
			if err := l.add(InstanceJSON{ID: fmt.Sprintf("order-%d", i), Spec: "order", State: "paid"}); err != nil {
				t.Fatal(err)
			}
			if i == instancePage && !strings.Contains(out.String(), "order-7") {
				t.Errorf("%s: %d instances are in memory", format, i)
			}
		}
		if err := l.end(false); err != nil {
			t.Fatal(err)
		}
		var all []InstanceJSON
		if format == cli.OutputJSON {
			if err := json.Unmarshal([]byte(out.String()), &all); err != nil || len(all) != n {
				t.Errorf("got %d instances, %v", len(all), err)
			}
		} else if lines := strings.Count(out.String(), "\n"); lines != n+1 || strings.Count(out.String(), "STATE") != 1 {
			t.Errorf("got %d lines", lines)
		}
	}
}
