// Package guess finds a workflow in the tables of a database, and writes the mapping and the rules that guard it. Names only suggest
// what to try, and the rows decide. It does no input or output.
//
// It has three stages:
//
//  1. New follows the links between tables through samples. It chooses the tables, so that the database can be prepared.
//  2. Plan.Observe takes a watch. It chooses the states, and measures each instance after each transaction.
//  3. Plan.Guards has package invariant find what always held, keeps the rules that catch a damage which the others miss, and maps the
//     columns and sums that those rules read.
//
// The rules are checked at the end of each transaction, so the order of an application's statements does not matter. A rule reads a
// column of the instance's row as last.row.COLUMN, and the sum of some child rows as what was added minus what was removed.
package guess

import (
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/schema"
)

// A Sampler takes the rows of one pick.
type Sampler func(schema.Pick) (schema.Sample, error)

// A Plan is a workflow.
type Plan struct {
	// Nodes begins with the table of the workflow, and has parents before their children.
	Nodes []*Node
	// LeftOut has the tables that looked related to the workflow, and are no part of it.
	LeftOut []LeftOut

	tables []*schema.Table
	// chosen has the options by the name of their flag and by their table.
	chosen map[string]map[*schema.Table]string
	keys   map[*schema.Table][]reference
	// sampler is not called again after err.
	sampler Sampler
	err     error
	// consulted has the histories and the lookup tables.
	consulted []*schema.Table
	// end is when the watch has ended.
	end time.Time
	// unread has the statuses and totals in documents that are not taken, with an entry for each table that was searched.
	unread map[*schema.Table][]string
	// unreachable has the reasons of the tables whose links a mapping cannot follow.
	unreachable map[*schema.Table]string
	// tried has the first node that was considered for each table, whose link may be one that only rows show.
	tried map[*schema.Table]*Node
	// outside has a route to each linked table that New has not taken, the nearest first.
	outside []route
}

// LeftOut is a table with a reason.
type LeftOut struct {
	Table *schema.Table
	Why   string
}

// A Node is a table of a workflow.
type Node struct {
	Table *schema.Table
	// Name is that of one row. It names its specification, and its actions in those above it.
	Name string
	// Parent is nil for the first node.
	Parent *Node
	link
	// Time is the column that says when a row has counted, and deleted the one that marks it as deleted. They may be empty.
	Time, deleted string
	// passage is set if its rows only lead somewhere, as those of a link table do.
	passage bool
	// isBridge is set for a passage that is no link table, such as a ledger between an invoice and its postings.
	isBridge bool
	// asked is set if an option names the table, or needs it as a bridge.
	asked bool
	// rows are those of the survey, and partial says why some are missing.
	rows    []schema.Row
	partial string
	// axes has the columns that may hold its state, and numbers those that may hold amounts.
	axes      []*axis
	numbers   []string
	histories []*History
	// journal, unless it is nil, is the table of transitions that holds its state.
	journal *History
	// earlierState is that of KeepState.
	earlierState string
	// hasRowDeadlines is set by KeepDeadlines.
	hasRowDeadlines bool

	// The other fields are set by Observe.

	// History is nil unless a table may have the earlier states of the rows.
	History *History
	Since   Since
	// uncounted, unless it is empty, says why no rule of an instance above may count the rows.
	uncounted string
	// hasOldRows is set if an update comes with the row as it was.
	hasOldRows bool
	seen       seen
	state      state
	// sides has the statuses that change too independently to be part of the state.
	sides    []*axis
	measures []*measure
	fates    fates
	// version is the column by which a child is copied for each version of its parent, or empty.
	version  string
	measured *measurements
}

// HasInstances reports whether each row is an instance.
func (n *Node) HasInstances() bool { return n.Parent == nil || len(n.state) > 0 }

// owner returns the nearest node above that has instances, or nil.
func (n *Node) owner() *Node {
	above := n.Parent
	for above != nil && !above.HasInstances() {
		above = above.Parent
	}
	return above
}

func (n *Node) isBelow(other *Node) bool {
	return n.Parent != nil && (n.Parent == other || n.Parent.isBelow(other))
}

// New finds the tables of a workflow. root is one of the tables. It adds the members of documents that it takes to their Columns.
func New(root *schema.Table, tables []*schema.Table, o Options, sampler Sampler) (*Plan, error) {
	p := &Plan{tables: tables, keys: references(tables), chosen: map[string]map[*schema.Table]string{}, sampler: sampler}
	p.unread = map[*schema.Table][]string{}
	p.unreachable = map[*schema.Table]string{}
	p.tried = map[*schema.Table]*Node{}
	if err := p.choose(root, o); err != nil {
		return nil, err
	}
	if len(root.Key) == 0 {
		return nil, fmt.Errorf("%s has no primary key, so its rows cannot be told apart: give it one", root)
	}
	p.presumeEpochs()
	first := &Node{Table: root}
	p.open(root)
	first.rows, first.partial = p.take(schema.Pick{Table: root})
	p.describe(first)
	p.add(first)
	p.findJournal(first)
	p.grow(first)
	p.deepen()
	p.takeAsked()
	p.nameOutside()
	if p.err != nil {
		return nil, p.err
	}
	if err := first.checkAxes(); err != nil {
		return nil, err
	}
	if err := p.checkTimes(); err != nil {
		return nil, err
	}
	return p, p.checkChosen()
}

// take returns the rows of a pick, and why some are missing.
func (p *Plan) take(pick schema.Pick) ([]schema.Row, string) {
	mayBeLog := pick.From != nil && isLog(pick.Table, pick.From)
	if pick.From != nil && !mayBeLog {
		p.open(pick.Table)
	}
	hasDocuments := mayBeLog || p.chosen[flagHistory][pick.From] != ""
	pick.Read = columnNames(pick.Table, func(c schema.Column) bool { return c.Kind != schema.JSON || hasDocuments })
	sample := p.sample(pick)
	p.findEpochs(pick.Table, sample.Rows[pick.Table])
	return sample.Rows[pick.Table], sample.Partial[pick.Table]
}

// sample returns no rows after an error.
func (p *Plan) sample(pick schema.Pick) (sample schema.Sample) {
	if p.err == nil {
		sample, p.err = p.sampler(pick)
	}
	return sample
}

// Warnings returns a sentence for each table with a state or an amount that no option can take in.
func (p *Plan) Warnings() (sentences []string) {
	for _, o := range p.LeftOut {
		if why := p.unreachable[o.Table]; why != "" && isPromising(o.Table) {
			sentences = append(sentences, fmt.Sprintf("%s cannot be guarded: %s.", o.Table.Name, why))
		}
	}
	return sentences
}

// Consulted returns the other tables whose rows New must see to come to the same plan again.
func (p *Plan) Consulted() []*schema.Table { return p.consulted }

// Picks says which rows make a sample: some rows of the first table, with all that belongs to them.
func (p *Plan) Picks() (picks []schema.Pick) {
	for _, n := range p.Nodes {
		pick := schema.Pick{Table: n.Table}
		if n.Parent != nil {
			pick = n.pick()
		}
		picks = append(picks, pick)
	}
	return picks
}

// pick selects the rows of a child.
func (n *Node) pick() schema.Pick {
	pick := schema.Pick{Table: n.Table, From: n.Parent.Table, Columns: n.columns, Targets: n.targets}
	if n.isGeneric() {
		pick.Tag = n.tag
		pick.Tagged = n.tagged
	}
	return pick
}

// OldColumns returns the columns of a node whose values before an update the mapping may come to read.
func (p *Plan) OldColumns(n *Node) []string {
	columns := slices.Concat(n.columns, n.numbers)
	// An update does not repeat a large document, unless the old row is logged.
	columns = append(columns, where(columnNames(n.Table, isDocument), n.hasMembers)...)
	statuses := where(n.axes, func(a *axis) bool { return a.score > 0 })
	if len(columns) == 0 && len(statuses) < 2 && len(p.Nodes) == 1 {
		return nil
	}
	for _, a := range n.axes {
		columns = append(columns, a.column)
	}
	for _, child := range p.children(n) {
		columns = append(columns, child.targets...)
	}
	if n.isJournal() {
		columns = append(columns, n.Parent.state[0].column)
	}
	return without(append(columns, n.tag, n.deleted), []string{""})
}

func (p *Plan) children(n *Node) []*Node {
	return where(p.Nodes, func(o *Node) bool { return o.Parent == n })
}

// Observe takes a watch that began with a sample of the Picks, and ended at a time.
func (p *Plan) Observe(w schema.Watch, end time.Time) error {
	p.end = end
	for _, n := range p.Nodes {
		n.seen = seenOf(n.Table, w)
		n.partial = w.Partial[n.Table]
		n.hasOldRows = len(p.OldColumns(n)) > 0
	}
	if root := p.Nodes[0]; len(root.seen.versions) == 0 {
		return fmt.Errorf("%s has no rows, and none came: run this again while the application is in use", root.Table)
	}
	if err := p.reviseEpochs(); err != nil {
		return err
	}
	p.dropUnseen()
	for _, n := range p.Nodes {
		n.uncounted = n.whyUncounted()
		if !n.passage {
			n.chooseState()
			n.restoreState()
			p.chooseMeasures(n)
			n.fates = p.fatesOf(n)
			n.version = n.versionColumn()
		}
	}
	for _, n := range p.Nodes {
		if n.HasInstances() {
			n.date()
			n.measured = p.instanceMeasurements(n)
		} else if len(n.measures) > 0 && len(n.Table.Key) > 0 {
			n.measured = n.rowMeasurements()
		}
	}
	p.replay(w)
	return nil
}

// Partial says why the sample lacks rows of a node, or returns "".
func (n *Node) Partial() string { return n.partial }
