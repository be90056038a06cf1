package notes

import (
	"fmt"
	"testing"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestNotesAreReplacedAndRemoved(t *testing.T) {
	var n Notes
	keep := func(name, value string, want bool) {
		t.Helper()
		if changed, err := n.Keep(&statev1.Note{Name: name, Value: []byte(value)}); err != nil || changed != want {
			t.Fatalf("keep %q in %q: changed %t, %v", value, name, changed, err)
		}
	}
	keep("b", "1", true)
	keep("a", "1", true)
	keep("a", "1", false)
	before := n
	keep("a", "2", true)
	keep("none", "", false)
	if string(before.Get("a")) != "1" || string(n.Get("a")) != "2" {
		t.Errorf("a copy has %q, the notes have %q", before.Get("a"), n.Get("a"))
	}
	var restored Notes
	var order string
	_ = n.Records(func(r *statev1.Record) error {
		order += r.GetNote().GetName()
		_, err := restored.Keep(r.GetNote())
		if err != nil {
			return err
		}
		return nil
	})
	if order != "ab" || string(restored.Get("a")) != "2" || string(restored.Get("b")) != "1" {
		t.Errorf("the records are in the order %q and restore %v", order, restored)
	}
	keep("a", "", true)
	if n.Get("a") != nil {
		t.Error("the removed note is still there")
	}
}

func TestNotesAreBounded(t *testing.T) {
	var n Notes
	for i := range maxNotes {
		if _, err := n.Keep(&statev1.Note{Name: fmt.Sprint(i), Value: make([]byte, MaxBytes)}); err != nil {
			t.Fatal(err)
		}
	}
	for name, note := range map[string]*statev1.Note{
		"nameless": {Value: []byte{1}}, "large": {Name: "0", Value: make([]byte, MaxBytes+1)}, "one too many": {Name: "more", Value: []byte{1}},
	} {
		if changed, err := n.Keep(note); err == nil || changed {
			t.Errorf("%s: accepted", name)
		}
	}
	if _, err := n.Keep(&statev1.Note{Name: "0", Value: []byte{1}}); err != nil {
		t.Errorf("a full set refuses a new value of an old note: %v", err)
	}
}
