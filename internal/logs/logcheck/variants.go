package logcheck

import (
	"github.com/spexio/spex/fsm"
)

// Limits of variants, in bytes: of one, and of all.
const (
	maxVariant  = 16 << 10
	maxVariants = 8 << 20
)

// variants has what the shard said about sequences of steps. Without rules and deadlines, nothing else of a case decides that, and
// most cases of a log share a few of them. A nil value has none, and takes none.
type variants struct {
	known map[string][]fsm.Checked
	size  int
	// last is the key of the plan in the last call of find. It is empty if that plan cannot be kept.
	last []byte
}

// find returns the steps of a plan that are not ok, if it is known.
func (v *variants) find(p *Plan, rows Rows) (steps []fsm.Checked, known bool) {
	if v == nil {
		return nil, false
	}
	key := append(append(v.last[:0], byte(oneIf(p.Start.Adopted)), byte(oneIf(rows.gaps.Start))), p.Start.State...)
	v.last = key[:0]
	if !storable(p.Start.Time) || rows.gaps.Unreadable {
		return nil, false
	}
	for i, s := range p.Steps {
		if len(key) > maxVariant || !storable(p.EventOf(i).Time) {
			return nil, false
		}
		for _, name := range [...]string{s.From, s.Action, s.To} {
			key = append(append(key, 0xff), name...) // no name has this byte: names are UTF-8
		}
		if rows.ties != nil && rows.ties[i].size > 1 && rows.ties[i].start < i {
			key = append(key, 0xfe)
		}
	}
	v.last = key
	steps, known = v.known[string(key)]
	return steps, known
}

// wanted reports whether addLast would keep something.
func (v *variants) wanted() bool { return v != nil && len(v.last) > 0 && v.size < maxVariants }

// addLast adds the plan of the last call of find.
func (v *variants) addLast(steps []fsm.Checked) {
	const element, step = 64, 512 // about the bytes of an element of the map, and of a step with its explanation
	if v.wanted() {
		v.known[string(v.last)], v.size = steps, v.size+element+len(v.last)+step*len(steps)
	}
}
