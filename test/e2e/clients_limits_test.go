//go:build e2e

package e2e

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// This file has the scenarios in which a client meets a limit: of a step, of a gateway, or of its own queue.

// fields crosses the server's limits by a byte or a field. All languages must leave out the same fields, and hash a request id alike.
func (s *clientScene) fields() {
	longest := strings.Repeat("x", spec.MaxDataBytes-len("note"))
	request := strings.Repeat("r", spec.MaxRequestIDBytes+1)
	tooMany := map[string]any{}
	for i := range spec.MaxDataFields + 1 {
		tooMany[fmt.Sprintf("f%02d", i)] = 1
	}
	d := s.start("")
	d.send(clientCall{Call: "begin", ID: "a", Name: "sale", Meta: map[string]string{"x": strings.Repeat("x", spec.MaxMetaBytes)}})
	paid := d.send(clientCall{Call: "step", ID: "a", Name: "pay", RequestID: request, Data: map[string]any{"note": longest + "x", "amount": 5}})
	s.wantIn(paid, fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(request))))
	d.send(clientCall{Call: "step", ID: "a", Name: "pack", After: []string{request}, Data: map[string]any{"note": longest}})
	d.send(clientCall{Call: "step", ID: "a", Name: "ship", Data: tooMany})
	d.flush()
	steps := s.wantSteps("a", "pay", "pack", "ship")
	for i, want := range []map[string]string{{"amount": "5", "__dropped__": "note"}, {"note": longest}} {
		if got := steps[i].GetData(); !maps.Equal(got, want) {
			s.t.Errorf("step %d has the data %v, want %v", i, got, want)
		}
	}
	s.wantIn(fmt.Sprint(steps[2].GetData()), "__dropped__:f00,f01 f02:1")
	wantInstances(s.t, s.direct, map[string]string{"a": "shipped ok 4 map[__dropped__:x]"})
	s.wantInnocent(0)
}

// bodyLimit has a gateway that takes only a few steps at a time, and one payment not at all.
func (s *clientScene) bodyLimit() {
	actions := []string{"pay", "pack", "pack", "pack", "pack", "ship"}
	s.proxy.maxBody.Store(1000)
	s.proxy.down.Store(true)
	d := s.start("")
	d.do("begin", "whole", "sale")
	for _, action := range actions {
		d.do("step", "whole", action)
	}
	d.do("begin", "a", "sale")
	d.send(clientCall{Call: "step", ID: "a", Name: "pay", Data: map[string]any{"note": strings.Repeat("x", 1000)}})
	d.do("step", "a", "ship")
	s.proxy.down.Store(false)
	d.flush()
	s.wantSteps("whole", actions...)
	s.wantSteps("a", "ship")
	s.wantInnocent(2)
}

// backlog recycles workers during an outage. They leave more than their successor's queue takes, behind an unreadable file.
func (s *clientScene) backlog() {
	packing := slices.Repeat([]string{"pack"}, 10)
	dir := s.t.TempDir()
	s.must(os.Mkdir(filepath.Join(dir, "0.steps"), 0o700)) // even root cannot read it
	_, err := s.direct.Init(s.t.Context(), "sale", "a")
	s.must(err)
	s.proxy.down.Store(true)
	for _, actions := range [][]string{{"pay"}, packing} {
		worker := s.start(dir)
		for _, action := range actions {
			worker.do("step", "a", action)
		}
		worker.exit()
	}
	d := s.start(dir, "MAX_BYTES=1000")
	d.do("step", "a", "ship")
	s.proxy.down.Store(false)
	d.flush()
	for _, step := range s.wantSteps("a", slices.Concat([]string{"pay"}, packing, []string{"ship"})...) {
		if step.GetLate() {
			s.t.Errorf("a later step has overtaken %v", step)
		}
	}
	s.wantInnocent(1) // all three processes have met the unreadable file
}
