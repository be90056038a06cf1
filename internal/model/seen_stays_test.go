package model

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/internal/spec"
)

func TestAnActionThatKeepsTheStateCountsOnce(t *testing.T) {
	happened := []Transition{Init("cart"), {From: "cart", Action: "pay", To: "paid"}, {From: "paid", Action: "note", To: "paid"}}
	for model, want := range map[string]string{
		"specification": "{2 3 [cart --[tag]-> cart]}",
		"learned":       "{2 5 [cart --[note]-> cart cart --[tag]-> cart paid --[tag]-> paid]}", // its equivalence needs every loop
	} {
		s, err := spec.Parse("f", []byte("name: o\ntransitions: [[cart, pay, paid], {action: [note, tag], in: any}]\nmodel: "+model))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(Seen(s, happened)); got != want {
			t.Errorf("%s: got %s, want %s", model, got, want)
		}
	}
}
