package attach

import (
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/draft/attach"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/spec"
)

// attachJSON says what was found and written.
type attachJSON struct {
	// Mapping is the path of the mapping.
	Mapping string `json:"mapping"`
	// Report is the path of a text with all of this.
	Report string `json:"report"`
	// WatchedSeconds is how long the changes were watched.
	WatchedSeconds float64 `json:"watched_seconds"`
	// Tables has the tables of the mapping, parents first.
	Tables []attachedTableJSON `json:"tables"`
	// LeftOut has the tables that are linked to these, and are not in the mapping.
	LeftOut []leftOutJSON `json:"left_out"`
	// Distant has the tables that are linked to these only through a shared table, such as that of customers.
	Distant []leftOutJSON `json:"distant"`
	// Specs has the specifications.
	Specs []attachedSpecJSON `json:"specs"`
	// Questions has those that apply to the tables.
	Questions []questionJSON `json:"questions"`
	// SparedRules counts the rules that held, and are left out to keep the draft short. `--all-rules` writes them too.
	SparedRules int `json:"spared_rules"`
	// Notes says what was not read, used or checked.
	Notes []string `json:"notes"`
	// Amended is set if the files of an earlier run were kept.
	Amended bool `json:"amended"`
	// Changes says what has become of these files.
	Changes []changeJSON `json:"changes"`
	// Next has the commands that start the checks.
	Next []string `json:"next"`

	// warnings has the notes that the screen shows.
	warnings []string
	// hadFiles is set if an ingest may run already.
	hadFiles bool
}

// attachedTableJSON is a table with what was guessed about it. A text is empty if the table has no such thing.
type attachedTableJSON struct {
	// Table has its schema and its name.
	Table string `json:"table"`
	// Parent is the table to which its rows belong.
	Parent string `json:"parent"`
	// Status is the first of StateColumns.
	Status string `json:"status"`
	// StateColumns has the columns whose changes are checked as states.
	StateColumns []string `json:"state_columns"`
	// Unguarded has the columns that look like a state or an amount, and are in no state and in no comparison.
	Unguarded []string `json:"unguarded"`
	// Unread has each column but the primary key that no state and no rule reads.
	Unread []string `json:"unread"`
	// OnlyPresence has the columns of which states and rules read only whether they are set.
	OnlyPresence []string `json:"only_presence"`
	// Uncompared has the numbers that rules read, but compare with no other column and no count.
	Uncompared []string `json:"uncompared"`
	// Unfrozen has the numbers that rules read, and whose changes no rule limits to some states.
	Unfrozen []string `json:"unfrozen"`
	// Unrelated says why no rule of a table above reads its rows. It is empty if one does, and for the first table.
	Unrelated string `json:"unrelated"`
	// UncheckedIn has the states of the instance above in which no rule looks at which of these rows it has.
	UncheckedIn []string `json:"unchecked_in"`
	// Untimed has the states without a time limit, but for ends such as done or cancelled.
	Untimed []string `json:"untimed"`
	// DeletedIn has the states in which a row may be deleted unnoticed. Most children have none, since rules count their rows.
	DeletedIn []string `json:"deleted_in"`
	// Traits has the columns with few values that the mapping sends for diagnoses.
	Traits []string `json:"traits"`
	// Amount is a column, or a sum or product of columns.
	Amount string `json:"amount"`
	// Time is the column with the time of a row's step.
	Time string `json:"time"`
	// Counts has the states in which a row counts for its parent.
	Counts []string `json:"counts"`
	// History is the table that gave earlier transitions.
	History string `json:"history"`

	// read has the columns that are not in Unread.
	read []string
}

// leftOutJSON is a table that is not in the mapping.
type leftOutJSON struct {
	// Table has its schema and its name.
	Table string `json:"table"`
	// Why is the reason in words.
	Why string `json:"why"`
	// Option takes the table in, and is written for a shell. It is empty if no option does.
	Option string `json:"option"`

	tie guess.Tie
}

// attachedSpecJSON is a specification with its evidence.
type attachedSpecJSON struct {
	// Name is that of the specification.
	Name string `json:"name"`
	// File is its path.
	File string `json:"file"`
	// Transitions is their number.
	Transitions int `json:"transitions"`
	// Rows counts the existing rows of the sample.
	Rows int `json:"rows"`
	// Histories counts those whose earlier states are known.
	Histories int `json:"histories"`
	// Changes counts the new rows and the changes of state that were watched.
	Changes int64 `json:"changes"`
	// NewShare is the share of steps that are expected to be new, from 0 to 1.
	NewShare float64 `json:"new_share"`
	// HeldOut counts the instances that were judged by a draft of the others.
	HeldOut int `json:"held_out"`
	// Flagged counts those of them that deviate.
	Flagged int `json:"flagged"`
	// Rare has the transitions that so few instances took that they may be bugs.
	Rare []string `json:"rare"`
	// Open says which changes of state are allowed although none was seen, each with an existing row that needs one of them.
	Open []string `json:"open"`
	// Limits says in which states amounts or rows may change. Each of them is also in Rules.
	Limits []string `json:"limits"`
	// Rules has the proposed rules and timeouts.
	Rules []attachedRuleJSON `json:"rules"`
	// SwitchedOff has the rules and timeouts that are only comments in the file, since instances break them.
	SwitchedOff []attachedRuleJSON `json:"switched_off"`

	table string
}

// attachedRuleJSON is a proposed rule.
type attachedRuleJSON struct {
	// Name is that of the rule.
	Name string `json:"name"`
	// Says is the rule in words.
	Says string `json:"says"`
	// Held counts the instances in which it held.
	Held int `json:"held"`
	// Broken counts those that break it.
	Broken int `json:"broken"`
	// Exceptions has the first 100 of these.
	Exceptions []exceptionJSON `json:"exceptions"`
}

// exceptionJSON is an instance that breaks a proposed rule.
type exceptionJSON struct {
	// ID has the name of its specification, and the key of its row.
	ID string `json:"id"`
	// Existing is set if the rows did so before the watch.
	Existing bool `json:"existing"`
	// Reason has the values.
	Reason string `json:"reason"`
}

// result is what a run has found.
type result struct {
	*attach.Result
	watch attach.Watch
	*output
}

func (r *result) summary() attachJSON {
	gaps := r.gaps()
	s := attachJSON{
		Mapping: r.dir.Mapping(), Report: r.dir.Report(), WatchedSeconds: math.Round(r.watch.Lasted.Seconds()),
		Tables:  cli.MapSlice(gaps, r.tableToJSON),
		Specs:   cli.MapSlice(r.Specs, r.specToJSON),
		LeftOut: []leftOutJSON{}, Distant: []leftOutJSON{},
		Questions: cli.MapSlice(r.Answers, r.questionToJSON), SparedRules: r.Spared,
		warnings: r.warnings(),
	}
	for _, o := range r.Unmapped() {
		switch {
		case r.amendment != nil && r.amendment.Reads(o.Table.Name):
			s.warnings = append(s.warnings, o.Table.Name+" stays in the mapping, but this run cannot tell what of it is checked.")
		case o.Tie == guess.Distant:
			s.Distant = append(s.Distant, omissionToJSON(o))
		default:
			s.LeftOut = append(s.LeftOut, omissionToJSON(o))
		}
	}
	s.Notes = slices.Concat(s.warnings, r.notes())
	s.Amended, s.Changes = r.amendment != nil, r.changes()
	paths := cli.MapSlice(s.Specs, func(s attachedSpecJSON) string { return s.File })
	if s.Amended {
		paths = r.amendment.Files()
	}
	files := shellWord(filepath.Dir(paths[0])) + "/*.yaml"
	if len(r.dir.Specs()) != len(paths) { // the others are somebody's own
		files = strings.Join(cli.MapSlice(paths, shellWord), " ")
	}
	s.hadFiles = r.hadFiles
	if s.hadFiles {
		files += " --mapping " + shellWord(s.Mapping)
	}
	s.Next = []string{"spex spec apply " + files, "spex ingest " + shellWord(s.Mapping)}
	return s
}

// gaps returns what the written specifications leave unchecked.
func (r *result) gaps() []guess.Gaps {
	written := map[*guess.Guard]*spec.Specification{}
	for _, s := range r.Specs {
		written[s.Guard] = s.Spec
	}
	return r.Gaps(written)
}

func omissionToJSON(o guess.Omission) leftOutJSON {
	out := leftOutJSON{Table: o.Table.String(), Why: o.Why, tie: o.Tie}
	if o.Child != "" {
		out.Option = "--child " + shellWord(o.Child)
	}
	return out
}

func (r *result) tableToJSON(gaps guess.Gaps) attachedTableJSON {
	n := gaps.Of
	t := attachedTableJSON{
		Table: n.Table.String(), Amount: n.Amount(), Time: n.Time,
		Counts:       append([]string{}, n.Counts()...),
		StateColumns: append([]string{}, n.StateColumns()...),
		Unguarded:    append([]string{}, r.Unguarded(n)...),
		Traits:       append([]string{}, r.Traits(n)...),
		Unread:       append([]string{}, gaps.Unread...),
		OnlyPresence: append([]string{}, gaps.OnlyPresence...),
		Uncompared:   append([]string{}, gaps.Uncompared...),
		Unfrozen:     append([]string{}, gaps.Unfrozen...),
		UncheckedIn:  append([]string{}, gaps.UncheckedIn...),
		Untimed:      append([]string{}, gaps.Untimed...),
		DeletedIn:    append([]string{}, gaps.DeletedIn...),
		Unrelated:    gaps.Unrelated,
		read:         gaps.Read,
	}
	if n.Parent != nil {
		t.Parent = n.Parent.Table.String()
	}
	if len(t.StateColumns) > 0 {
		t.Status = t.StateColumns[0]
	}
	if n.History != nil && n.History.Unused == "" {
		t.History = n.History.Table.String()
	}
	return t
}

func (r *result) specToJSON(s *attach.Spec) attachedSpecJSON {
	g := s.Guard
	out := attachedSpecJSON{
		Name: g.Name, File: r.dir.Spec(g.Name), Transitions: len(s.Spec.Moves()), Rows: s.Rows, Changes: int64(g.Changes),
		NewShare: s.Sureness.NewShare(), HeldOut: s.HeldOut.Instances, Flagged: s.HeldOut.Flagged,
		Rare: cli.MapSlice(s.Rare, mine.RareTransition.String), Limits: append([]string{}, g.Limits...), table: g.Table.String(),
		Open: append([]string{}, s.Open()...), Rules: rulesToJSON(slices.Concat(s.Rules, s.Timeouts)),
		SwitchedOff: rulesToJSON(slices.DeleteFunc(slices.Clone(s.Others), func(r mine.Rule) bool { return r.Broken == 0 })),
	}
	if g.History != nil {
		out.Histories = len(g.History.Lives)
	}
	return out
}

func rulesToJSON(rules []mine.Rule) []attachedRuleJSON {
	out := []attachedRuleJSON{}
	for _, rule := range rules {
		out = append(out, attachedRuleJSON{
			Name: rule.Name, Says: rule.Says, Held: rule.Support, Broken: rule.Broken,
			Exceptions: exceptionsToJSON(rule),
		})
	}
	return out
}

func exceptionsToJSON(rule mine.Rule) []exceptionJSON {
	return cli.MapSlice(rule.Exceptions, func(e mine.Exception) exceptionJSON { return exceptionJSON{e.ID, e.Existing, e.Reason} })
}

func (s attachedSpecJSON) promise() mine.HeldOut {
	return mine.HeldOut{Instances: s.HeldOut, Flagged: s.Flagged}
}

// short leaves out the schema of the first table.
func (s attachJSON) short(table string) string {
	schema, _, _ := strings.Cut(s.Tables[0].Table, ".")
	return strings.TrimPrefix(table, schema+".")
}
