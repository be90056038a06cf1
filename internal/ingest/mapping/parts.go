package mapping

import (
	"cmp"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The last byte of a position tells the steps of a record apart. It is the number of the mapping's step, unless the record has a
// list. Then it counts the steps and marks of the record, so that a run which was killed within the list goes on at the next element.

const (
	// lastSlot is the highest value of that byte. Spex takes a mark there for any number of steps.
	lastSlot = MaxSteps - 1
	// MaxListedSteps bounds the steps of a record with a list.
	MaxListedSteps = lastSlot
)

// A part says where in its record a step or a mark comes from.
type part struct {
	// entry is the number of the mapping's step. inList is set if that has each.
	entry, element int
	inList         bool
	// event is empty if the event has no id.
	event string
}

// parts describes the steps and marks of the present record.
type parts struct {
	// of is nil unless the mapping has each.
	of map[*spexv1.TransitionRequest]part
	// uncounted is set if the record has lost more steps than it has marks.
	uncounted bool
}

func newParts(m *Mapping) parts {
	if !slices.ContainsFunc(m.Steps, func(s *Step) bool { return s.each != nil }) {
		return parts{}
	}
	return parts{of: map[*spexv1.TransitionRequest]part{}}
}

func (ps *parts) reset() {
	clear(ps.of)
	ps.uncounted = false
}

func (ps *parts) note(request *spexv1.TransitionRequest, from part) {
	if ps.of != nil {
		ps.of[request] = from
	}
}

func (ps *parts) anyInList(requests []*spexv1.TransitionRequest) bool {
	return slices.ContainsFunc(requests, func(request *spexv1.TransitionRequest) bool { return ps.of[request].inList })
}

func (ps *parts) compare(a, b *spexv1.TransitionRequest) int {
	return cmp.Or(cmp.Compare(ps.of[a].entry, ps.of[b].entry), cmp.Compare(ps.of[a].element, ps.of[b].element))
}

// numberParts gives each step and mark of a record with a list its own position and request id.
func (p *Mapper) numberParts(steps []*spexv1.TransitionRequest) {
	if len(p.parts.of) == 0 {
		return
	}
	all := slices.Concat(steps, p.marks())
	if !p.parts.anyInList(all) {
		return
	}
	p.Outcome.HasList = true
	var wide []*spexv1.TransitionRequest
	if p.parts.uncounted || len(all) > MaxListedSteps {
		p.lost = widened(p.lost)
		all, wide = all[:len(steps)], p.marks()
	}
	slices.SortStableFunc(all, p.parts.compare)
	for i, request := range all {
		setSlot(request, i)
	}
	for _, mark := range wide {
		setSlot(mark, lastSlot)
	}
	p.nameParts(append(all, wide...))
}

func setSlot(request *spexv1.TransitionRequest, slot int) {
	if at := request.Position; at != nil {
		at.Minor = at.Minor&^lastSlot | uint64(slot)
	}
}

// nameParts sets the request ids. The last step that an event has for an instance gets the id that after names, so that nothing
// which follows from the event comes between its elements.
func (p *Mapper) nameParts(all []*spexv1.TransitionRequest) {
	type key struct{ instance, event string }
	groups := map[key][]*spexv1.TransitionRequest{}
	for _, request := range all {
		if k := (key{request.Id, p.parts.of[request].event}); k.event != "" {
			groups[k] = append(groups[k], request)
		}
	}
	for k, group := range groups {
		last := len(group) - 1
		for i, request := range group[:last] {
			request.RequestId = p.requestID(k.event + "\x00part " + strconv.Itoa(i))
		}
		group[last].RequestId = p.requestID(k.event)
	}
}

// widened returns one mark for each instance of some marks, which stands for any steps.
func widened(lost []lostStep) (wide []lostStep) {
	kept := map[string]*spexv1.TransitionRequest{}
	for _, l := range lost {
		mark := kept[l.mark.Id]
		if mark == nil {
			mark = l.mark
			mark.Action, mark.ToState = "", ""
			mark.Data = map[string]string{"any": "-1"} // the steps may have lowered a sum
			kept[mark.Id] = mark
			wide = append(wide, l)
		}
		if l.mark.Adopt {
			mark.Adopt, mark.SkipUnknown = true, false
		}
		if !proto.Equal(mark.EventTime, l.mark.EventTime) {
			mark.EventTime = nil
		}
	}
	return wide
}
