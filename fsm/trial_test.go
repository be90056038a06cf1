package fsm

import (
	"slices"
	"testing"

	"github.com/spexio/spex/fsm/internal/recordstore"
)

func TestATrialCopiesOnlyAsManyInstancesAsFitItsBytes(t *testing.T) {
	w := newTills(t, byName)
	want := []string{"a", "b", "c", "d", "e"}
	for _, id := range want {
		w.begin(id, "put 1", "put 1")
	}
	w.s.records.Limits.Bytes = 2 * recordstore.ViewBytes(w.s.records.Peek(Key{Namespace: "default", ID: "a"}))
	trial, err := w.c.Try("default", w.introduction(byName+withRules(covered)))
	if err != nil {
		t.Fatal(err)
	}
	trial.Stop = func() bool { return false }
	var pages [][]string
	for after := ""; after != "" || pages == nil; {
		var page []string
		after, err = trial.Run(w.s, after, len(want), w.Now, func(tried Tried) bool {
			page = append(page, tried.ID)
			return true
		})
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, page)
	}
	if len(pages) != 3 || !slices.Equal(slices.Concat(pages...), want) {
		t.Errorf("the pages are %v, want %v in twos", pages, want)
	}
}
