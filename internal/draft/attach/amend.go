package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/discover"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The kinds of a Change.
const (
	Added   = "added"
	Removed = "removed"
	// Declined is something of the fresh draft that the files did not get, and that is not checked or not allowed for that reason.
	Declined = "declined"
)

// A Change is one of a file, in words.
type Change struct{ File, Kind, Text string }

// Changes has each change once.
type Changes []Change

func (all *Changes) add(file, kind, format string, args ...any) {
	if c := (Change{file, kind, fmt.Sprintf(format, args...)}); !slices.Contains(*all, c) {
		*all = append(*all, c)
	}
}

// An Amendment has the files of an earlier run, with what a later watch adds.
//
// One watch sees only a part of what an application does, so all that the files have stays, unless its column is gone or the watch
// refutes it. What somebody has changed stays even then. Each rule is tried on the recording as the amended mapping sends it.
type Amendment struct {
	Changes Changes

	*Earlier
	watch   Watch
	comment string
	// amended is the result, and fresh the mapping of this watch alone. tried is amended without the tables that were not watched.
	amended, fresh, tried mappingFile
	next                  *drafted
	// texts has the specifications by their names.
	texts map[string][]byte
}

// Amend joins the result of a watch with the files, and writes nothing. Afterwards the result describes the amended files. An error
// says why they cannot be amended, and leaves the result as it was. It may be called once.
func (e *Earlier) Amend(ctx context.Context, w Watch, r *Result, o guess.Options) (_ *Amendment, err error) {
	a := &Amendment{Earlier: e, watch: w, comment: "By spex attach on " + w.End.Format(time.DateOnly), texts: map[string][]byte{}}
	a.next = &drafted{Options: o, Specs: map[string]*draftedSpec{}}
	if a.fresh, err = readMapping("the fresh mapping", r.Mapping()); err != nil {
		return nil, err
	}
	if err := a.checkStates(r); err != nil {
		return nil, err
	}
	if err := a.amendMapping(r, o); err != nil {
		return nil, err
	}
	seen, err := a.replay(ctx, r)
	if err != nil {
		return nil, err
	}
	var all []*specAmendment
	for _, name := range a.amended.parsed.Specs() {
		s, err := a.amendSpec(name, r.spec(name), seen[name])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.dir.Spec(name), err)
		}
		if s != nil {
			all = append(all, s)
		}
	}
	a.describe(r, all)
	return a, nil
}

// spec returns nil if there is none of that name.
func (r *Result) spec(name string) *Spec {
	if i := slices.IndexFunc(r.Specs, func(s *Spec) bool { return s.Guard.Name == name }); i >= 0 {
		return r.Specs[i]
	}
	return nil
}

func (a *Amendment) checkStates(r *Result) error {
	if root := r.Specs[0]; a.isSketch(root.Guard.Name) && root.HeldOut.Promises() {
		return errors.New("the earlier watch was too short")
	}
	for _, s := range r.Specs {
		was := a.mapping.ownStep(s.Guard.Name).State
		for _, column := range columnsIn(a.fresh.ownStep(s.Guard.Name).State) {
			if was != "" && !slices.Contains(columnsIn(was), column) {
				return fmt.Errorf("the state of %s now lies in %s", s.Guard.Table.Name, column)
			}
		}
	}
	return nil
}

func (a *Amendment) amendMapping(r *Result, o guess.Options) (err error) {
	if a.amended, err = a.pruned(r.Plan, o, a.comment+": the table is gone or left out", &a.Changes); err != nil {
		return err
	}
	had := partsOf(a.mapping.Mapping)
	var removed []string
	if Edited(a.dir.Mapping()) && a.drafted != nil {
		removed = slices.DeleteFunc(slices.Clone(a.drafted.Mapping), func(part string) bool { return slices.Contains(had, part) })
	}
	isUnknown := Edited(a.dir.Mapping()) && a.drafted == nil
	x := extension{mappingFile: &a.amended, fresh: a.fresh, comment: a.comment, changes: &a.Changes, isEdited: a.isEdited}
	x.isRemoved = func(s amend.MappingStep, within ...string) bool {
		// A column that no rule reads may have been removed as personal data.
		if isUnknown && len(within) > 1 && within[0] != "ignore" {
			name := within[len(within)-1]
			if r.spec(s.Spec).Spec.Data[name] == 0 && name != "time" {
				removed = append(removed, partName(s, within...))
			}
		}
		return slices.Contains(removed, partName(s, within...))
	}
	err = x.run()
	a.next.Mapping = slices.Concat(partsOf(a.amended.Mapping), removed)
	return err
}

// replay maps the recording by the amended mapping, and returns the instances of each specification.
func (a *Amendment) replay(ctx context.Context, r *Result) (map[string]*discover.Discovery, error) {
	a.tried = a.amended
	if err := a.tried.dropTables("", &Changes{}, func(table string) bool { return a.watch.Recording.tables[table] == nil }); err != nil {
		return nil, err
	}
	names := a.amended.parsed.Specs()
	all := newDiscoveries(a.tried.parsed, names...)
	seen, preparers := map[string]*discover.Discovery{}, map[string]*Spec{}
	for i, name := range names {
		seen[name] = all[i]
		preparers[name] = &Spec{stays: cmp.Or(r.spec(name), &Spec{}).stays}
	}
	_, err := a.watch.play(ctx, a.tried.parsed, slog.New(slog.DiscardHandler), func(at source.Place, step *spexv1.TransitionRequest) error {
		if s := preparers[step.Spec]; s != nil && (step.ToState == "" || step.Action == "") {
			s.prepare(step)
		}
		return all.Look(at, step)
	})
	return seen, err
}

// Mapping returns the text of the amended mapping.
func (a *Amendment) Mapping() []byte { return a.amended.Document }

// Reads reports whether the amended mapping has a table.
func (a *Amendment) Reads(table string) bool { return a.amended.reads(table) }

// Files returns the paths of the specifications.
func (a *Amendment) Files() (paths []string) {
	for _, name := range slices.Sorted(maps.Keys(a.texts)) {
		paths = append(paths, a.dir.Spec(name))
	}
	return paths
}

// Write writes the files. If it is interrupted, the next run takes what it has written for edits by hand, and adds the rest.
func (a *Amendment) Write() error {
	for name, text := range a.texts {
		write := a.dir.Write
		if a.specs[name] != nil {
			write = rewrite
		}
		if err := write(a.dir.Spec(name), text); err != nil {
			return err
		}
	}
	if err := rewrite(a.dir.Mapping(), a.Mapping()); err != nil {
		return err
	}
	return errors.Join(a.dir.removeStale(a.Files()), a.dir.writeDrafted(a.next))
}
