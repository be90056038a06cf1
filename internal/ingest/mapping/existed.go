package mapping

import (
	"slices"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/jsonrecords"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var opPath = jsonrecords.PathOf("op")

// tellsOfRows reports whether a step reads each row of its table, as it is.
func (s *Step) tellsOfRows() bool {
	return s.when == nil || !slices.ContainsFunc(s.when.Paths(), func(path []string) bool { return path[0] != "source" })
}

// noteExisted keeps Spex from guessing the past of an instance that it has forgotten. If the source has read all rows, the
// update of a row is never the first news of it.
func (p *Mapper) noteExisted(step *spexv1.TransitionRequest, s *Step, r *source.Record) {
	if !step.Adopt || s.state == nil || step.FromState != "" || !p.m.Source.Abilities().ReadsAllRows || r.NewKey || p.record.JSON.Get(opPath) != `"u"` {
		return
	}
	old := p.record.JSON.Get(before)
	if old.Kind() != jsonrecords.Object || len(s.Hops) > 0 {
		if s.tellsOfRows() {
			step.Reading = &typesv1.Reading{Existed: true}
		}
		return
	}
	then := expr.Record{JSON: `{"after":` + old + `,"source":` + p.record.JSON.Get(sourcePath) + "}"}
	if !s.tellsOfRows() {
		if held, err := s.when.Holds(&then); err != nil || !held {
			return
		}
	}
	step.Reading = &typesv1.Reading{Existed: true}
	if state, isNumber, err := s.state.Value(&then); err == nil && spec.CheckState("", state) == nil {
		if step.Reading.EarlierState = state; isNumber {
			step.Reading.EarlierState = p.plain(s.state, state)
		}
	}
}
