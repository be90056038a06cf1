package spextest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
)

// weighing is a test run that ships a parcel, and ignores the response.
type weighing struct {
	t     *testing.T
	kilos string
}

func (w weighing) Run() int {
	if _, err := Manager().Init(w.t.Context(), "parcel", "p"); err != nil {
		w.t.Error(err)
	}
	_, _ = Manager().Transition(w.t.Context(), "p", "ship", "", client.WithData(map[string]string{"kilos": w.kilos}))
	return 0
}

func TestRules(t *testing.T) {
	file := filepath.Join(t.TempDir(), "parcel.yaml")
	const text = "name: parcel\nmodel: learned\ntransitions: [{from: new, action: ship, to: shipped}]\ndata: {kilos: number}\nrules: [{name: light, action: ship, require: data.kilos < 30}]\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		kilos, partial, want string
		reportOnly           bool
		code                 int
	}{
		{kilos: "5", want: "equivalent"},
		{kilos: "31", want: "31 < 30 is false", code: 1},
		{kilos: "31", partial: "-run", want: `DEVIATION: rule "light" is broken`, code: 1},
		{kilos: "31", reportOnly: true, want: `DEVIATION: rule "light" is broken`},
		{kilos: "many", want: `rule "light" could not be checked`, code: 1},
	} {
		var out bytes.Buffer
		dir := t.TempDir()
		code := Run(weighing{t, tc.kilos}, Specs(file), Dir(dir), Output(&out), func(c *config) {
			c.report, c.partial = tc.reportOnly, func() string { return tc.partial }
		})
		if _, err := os.Stat(filepath.Join(dir, "parcel.spex")); code != tc.code || !strings.Contains(out.String(), tc.want) || (err == nil) != (code == 0) {
			t.Errorf("%+v: status %d, model: %v\n%s", tc, code, err, &out)
		}
	}
}
