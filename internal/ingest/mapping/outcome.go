package mapping

import (
	"hash/fnv"
	"strings"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// An Outcome is what the steps and the error of a record do not tell about it. If a record has no step, no error and the zero
// Outcome, no code has accounted for it.
type Outcome struct {
	// Ignored is set if the mapping leaves the record out on purpose.
	Ignored bool
	// Elsewhere is set if its steps, or the reason why it has none, are passed on at another time.
	Elsewhere bool
	// Withheld is set if some of its steps are not sent, because it lies within a gap.
	Withheld bool
	// HasList is set if a step or a mark stands for the element of a list.
	HasList bool
	// Doubt is set if something that the record says is not checked, whether it has steps or not.
	Doubt *Doubt
	// Nameless has what is readable of the steps that a bad record has lost, and whose instances are unknown.
	Nameless []*spexv1.TransitionRequest
	// isReadable is set if the mapping could look for the steps that a bad record has lost.
	isReadable bool
}

// MayBeOfAny reports whether a bad record may have had a step of any instance.
func (o Outcome) MayBeOfAny() bool { return !o.isReadable || len(o.Nameless) > 0 }

// A Doubt is something that a record says, and that the mapping has no meaning for.
type Doubt struct {
	Kind DoubtKind
	// Instance is empty if it is not known.
	Spec, Instance string
	// Detail says what to do. It has no identifier and no personal data.
	Detail string
	// Key, unless it is 0, is among the IgnoredKeys of each mapping that leaves such records out on purpose.
	Key uint64
}

// DoubtKind says why there is a Doubt.
type DoubtKind uint8

const (
	// Edited is for a row that has counted, and was changed or deleted.
	Edited DoubtKind = iota
	// UnknownValue is for a value that no step knows.
	UnknownValue
	// Orphan is for an existing row whose instance has no row.
	Orphan
	// Emptied is for a table that was emptied, and whose instances stay.
	Emptied
)

// KeyOf returns a checksum of some names, which is not 0. Spex keeps it.
func KeyOf(names ...string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(strings.Join(names, "\x00")))
	return max(h.Sum64(), 1)
}

// SpecOf returns the only specification that the records of a table can belong to, or "". The table may be "" for any.
func (m *Mapping) SpecOf(table string) (spec string) {
	for _, s := range m.Steps {
		if !s.mayRead(table) {
			continue
		}
		if spec != "" && spec != s.Spec {
			return ""
		}
		spec = s.Spec
	}
	return spec
}

// mayRead reports whether a step may get records of a table, which is "" for any.
func (s *Step) mayRead(table string) bool { return table == "" || s.Table == "" || s.Table == table }
