// Package notes keeps what tasks of the catalog's leader must remember for the next leader. The notes are
// part of the replicated state, which looks into them only for an erasure.
package notes

import (
	"maps"
	"slices"

	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// MaxBytes bounds one note, so that it fits in a log entry.
	MaxBytes = 192 << 10
	// maxNotes bounds how many notes there are.
	maxNotes = 16
)

// CatalogRecovered names the note that has the time of the catalog's last recovery, in decimal Unix nanoseconds. The other notes may
// have gone back then.
const CatalogRecovered = "catalog recovered"

// Notes has the notes by name. The map is replaced, never changed: a copy stays as it is.
type Notes struct{ all map[string][]byte }

// Keep replaces a note, or removes it if it has no value.
func (n *Notes) Keep(note *statev1.Note) (changed bool, refused *refusal.Error) {
	old, known := n.all[note.GetName()]
	switch {
	case note.GetName() == "":
		return false, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the note has no name")
	case len(note.GetValue()) > MaxBytes:
		return false, refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "the note %q has %d bytes, which is above the limit of %d", note.GetName(), len(note.GetValue()), MaxBytes)
	case len(note.GetValue()) > 0 && !known && len(n.all) >= maxNotes:
		return false, refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "there are %d notes, which is the limit", maxNotes)
	case string(old) == string(note.GetValue()):
		return false, nil
	}
	next := maps.Clone(n.all)
	if next == nil {
		next = map[string][]byte{}
	}
	if len(note.GetValue()) == 0 {
		delete(next, note.GetName())
	} else {
		next[note.GetName()] = slices.Clone(note.GetValue())
	}
	n.all = next
	return true, nil
}

// Get returns the value of a note, which the caller must not change; nil if there is none.
func (n Notes) Get(name string) []byte { return n.all[name] }

// Records writes the notes in the order of their names.
func (n Notes) Records(emit func(*statev1.Record) error) error {
	for _, name := range slices.Sorted(maps.Keys(n.all)) {
		if err := emit(&statev1.Record{Kind: &statev1.Record_Note{Note: &statev1.Note{Name: name, Value: n.all[name]}}}); err != nil {
			return err
		}
	}
	return nil
}
