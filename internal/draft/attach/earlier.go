package attach

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// Earlier has the files of an earlier run, as they are now.
type Earlier struct {
	dir     *Dir
	mapping mappingFile
	specs   map[string]*amend.Draft
	// drafted is nil if the run left none.
	drafted *drafted
	// isEdited is set if somebody has changed one of the files.
	isEdited bool
}

// Earlier reads the files. It returns nil if there is no mapping.
func (d *Dir) Earlier() (*Earlier, error) {
	text, err := os.ReadFile(d.Mapping())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	e := &Earlier{dir: d, specs: map[string]*amend.Draft{}, isEdited: Edited(d.Mapping())}
	if err == nil {
		e.mapping, err = readMapping(d.Mapping(), text)
	}
	if err != nil {
		return nil, err
	}
	for _, name := range e.mapping.parsed.Specs() {
		path := d.Spec(name)
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) { // somebody's own specification may lie elsewhere
			continue
		}
		if err == nil {
			_, err = compile.Parse(path, text)
		}
		if err == nil {
			e.specs[name], err = amend.NewDraft(path, text)
		}
		if err != nil {
			return nil, err
		}
		e.isEdited = e.isEdited || Edited(path)
	}
	e.drafted, err = d.readDrafted()
	return e, err
}

// bare returns the name of a table without its schema.
func bare(table string) string {
	return strings.Trim(table[strings.LastIndex(table, ".")+1:], `"`)
}

// Options returns the options of the earlier runs, as far as those of this run do not overrule them.
func (e *Earlier) Options(given guess.Options) guess.Options {
	if e.drafted == nil {
		return given
	}
	was := e.drafted.Options
	isAmong := func(table string, others []string) bool {
		return slices.ContainsFunc(others, func(other string) bool { return e.tableOf(other) == e.tableOf(table) })
	}
	join := func(earlier, now map[string]string) map[string]string {
		both := map[string]string{}
		for table, value := range earlier {
			if !isAmong(table, slices.AppendSeq(slices.Clone(given.Without), maps.Keys(now))) {
				both[table] = value
			}
		}
		maps.Copy(both, now)
		return both
	}
	overruled := slices.AppendSeq(slices.Clone(given.Without), maps.Keys(given.Children))
	without := slices.DeleteFunc(slices.Clone(was.Without), func(table string) bool { return isAmong(table, overruled) })
	return guess.Options{
		Status: join(was.Status, given.Status), Time: join(was.Time, given.Time), Amount: join(was.Amount, given.Amount),
		Counts: join(was.Counts, given.Counts), History: join(was.History, given.History), Children: join(was.Children, given.Children),
		Without: append(without, given.Without...),
	}
}

// tableOf returns the table that the key of an option names.
func (e *Earlier) tableOf(key string) string {
	return cmp.Or(bare(key), e.mapping.parsed.Steps[0].Table)
}

// Prepare fits a plan to the files before its watch. Its error says why they cannot be amended.
func (e *Earlier) Prepare(plan *guess.Plan, o guess.Options) error {
	root := plan.Nodes[0]
	if e.mapping.parsed.Source.Postgres == nil || e.mapping.ownStep(root.Name).Table != root.Table.Name {
		return fmt.Errorf("%s does not make the rows of %s instances of %q", e.dir.Mapping(), root.Table.Name, root.Name)
	}
	if err := e.checkOptions(o); err != nil {
		return err
	}
	if _, err := e.pruned(plan, o, "", &Changes{}); err != nil {
		return err
	}
	for _, n := range plan.Nodes {
		if e.mapping.ownStep(n.Name).State != "" && e.specs[n.Name] == nil {
			return fmt.Errorf("%s is missing", e.dir.Spec(n.Name))
		}
	}
	for _, n := range plan.Nodes {
		if !e.isSketch(root.Name) {
			n.KeepState(e.mapping.ownStep(n.Name).State)
			if file := e.specs[n.Name]; file != nil {
				n.KeepDeadlines(file.Spec.Rules)
			}
		}
	}
	return nil
}

// checkOptions refuses a new option that gives a mapped table another meaning.
func (e *Earlier) checkOptions(o guess.Options) error {
	if e.drafted == nil && e.isEdited { // the earlier run may have had the same
		return nil
	}
	was := cmp.Or(e.drafted, &drafted{}).Options
	flags := map[string][2]map[string]string{
		"--status": {was.Status, o.Status}, "--time": {was.Time, o.Time}, "--counts": {was.Counts, o.Counts}, "--history": {was.History, o.History},
	}
	if !e.isEdited { // otherwise the rules of both amounts stand side by side
		flags["--amount"] = [2]map[string]string{was.Amount, o.Amount}
	}
	for _, flag := range slices.Sorted(maps.Keys(flags)) {
		for key, value := range flags[flag][1] {
			if table := e.tableOf(key); value != flags[flag][0][key] && e.mapping.reads(table) {
				return fmt.Errorf("%s gives %s another meaning than in the earlier run", flag, table)
			}
		}
	}
	return nil
}

// isSketch reports whether the files come from too short a watch to be worth keeping.
func (e *Earlier) isSketch(root string) bool {
	noPromise, _, _ := strings.Cut(mine.HeldOut{}.String(), ":")
	file := cmp.Or(e.specs[root], &amend.Draft{})
	return !e.isEdited && bytes.Contains(bytes.ToLower(file.Document), []byte(noPromise))
}

// pruned returns the mapping without what reads a table or a column that is gone, or a table that is to be left out.
func (e *Earlier) pruned(plan *guess.Plan, o guess.Options, comment string, changes *Changes) (mappingFile, error) {
	m := e.mapping
	hasColumn := func(table, column string) bool {
		_, has := plan.Column(e.mapping.fullName(table), column)
		return has
	}
	err := m.dropTables(comment, changes, func(table string) bool {
		exists, _ := plan.Column(e.mapping.fullName(table), "")
		return !exists || slices.ContainsFunc(o.Without, func(name string) bool { return bare(name) == table })
	})
	if err == nil {
		err = m.dropColumns(changes, hasColumn)
	}
	if err != nil {
		return m, err
	}
	if place, name := m.parsed.MissingColumn(hasColumn); name != "" {
		return m, fmt.Errorf("%s reads %s, which is gone", place, name)
	}
	return m, nil
}
