package mapping

import (
	"cmp"
	"fmt"

	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// A rule that reads a previous value, or has for_every, would hold a skipped record against the next correct step. So the instance of
// such a record is marked as lacking a step.

// noteLost notes that the present record has failed to become a step, if it names its instance.
func (p *Mapper) noteLost(s *Step, r *source.Record) {
	id, err := p.nameOf(s.id)
	if err != nil {
		return
	}
	var action string
	if s.action != nil {
		action, _ = p.nameOf(s.action) // without it, the step may have had any action
	}
	p.addLost(s.Spec, id, action, r)
}

func (p *Mapper) addLost(specName, id, action string, r *source.Record) {
	d := p.declared[specName]
	if d == nil || !d.follows {
		return
	}
	if r.Kind != source.Change || spec.CheckIdentifier("", id) != nil {
		return
	}
	if !d.has("action", action) {
		action = ""
	}
	// The request id is the same when the record is read again, so that the instance gets one mark.
	at := fmt.Sprint("skipped ", cmp.Or(r.Position.Stream, r.Place.String()), " ", r.Position.Offset, " ", r.Position.Index)
	p.lost = append(p.lost, &spexv1.MissingStep{Id: id, Action: action, RequestId: p.requestID(at)})
}

// TakeLost returns the steps that the last record stands for, if it was bad or had an unknown value, and rules need to know of them.
func (p *Mapper) TakeLost(r *source.Record) (lost []*spexv1.MissingStep) {
	if d := p.Outcome.Doubt; d != nil && d.Kind == UnknownValue {
		p.addLost(d.Spec, d.Instance, "", r)
	}
	lost, p.lost = p.lost, nil
	return lost
}
