package join

import (
	"strings"
	"testing"
)

func TestOnlyTheStepsOfDeletedRowsAreMarkedAsDeletions(t *testing.T) {
	remove := func(r *rig) { r.set("payments", 5, nil) }
	add := func(r *rig) { r.set("payments", 6, payment("done", 1, 3)) }
	for _, tt := range []struct {
		name, want string
		write      func(*rig)
	}{
		{"a deletion", "void commit", remove},
		{"and then an insert", "void", func(r *rig) { remove(r); add(r) }},
		{"after an insert", "void", func(r *rig) { add(r); remove(r) }},
		{"beside another instance", "void commit", func(r *rig) { remove(r); r.set("orders", 2, row{"status": "new"}) }},
		{"a row that moves away", "", func(r *rig) { r.set("payments", 5, payment("done", 2, 10)) }},
		{"the own row", "paid,lost", func(r *rig) { r.set("orders", 1, nil) }},
	} {
		r := newRig(t, strings.Replace(committing, "at_commit", "forget_in: [paid, lost], at_commit", 1))
		r.must(r.joiner.Load(t.Context(), r.world, nil))
		r.begin()
		r.set("orders", 1, row{"status": "new"})
		r.set("payments", 5, payment("done", 1, 10))
		r.deliver()
		r.begin()
		tt.write(r)
		r.deliver()
		var marked []string
		for _, step := range r.steps {
			if step.Reading.GetDeletion() {
				marked = append(marked, step.Action+strings.Join(step.Reading.FinishedIn, ","))
			}
		}
		if got := strings.Join(marked, " "); got != tt.want {
			t.Errorf("%s: marked %q, want %q", tt.name, got, tt.want)
		}
	}
}
