package mapping

import (
	"cmp"

	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The keys of a step that say where it came from.
const (
	keyService = "service"
	keyRelease = "release"
	keyReplica = "replica"
	keyTrace   = "trace_id"
)

// addProvenance gives a step its sender and its trace. A value that cannot be had is left out, and the step is still checked.
func (p *Mapper) addProvenance(step *spexv1.TransitionRequest, s *Step) {
	for _, x := range s.provenance {
		text, _, err := x.Value(&p.record)
		p.record.Remainder, p.record.NullText = "", false
		p.noteValue(x, err == nil)
		if err != nil {
			continue
		}
		text = provenance.Clean(text, provenance.MaxName)
		if step.Sender == nil && x.key != keyTrace {
			step.Sender = &typesv1.Sender{}
		}
		switch x.key {
		case keyService:
			step.Sender.Service = text
		case keyRelease:
			step.Sender.Release = text
		case keyReplica:
			step.Sender.Replica = text
		case keyTrace:
			step.TraceId = cmp.Or(protocol.TraceOfParent(text), text)
		}
	}
}
