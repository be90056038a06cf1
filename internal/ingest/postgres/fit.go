package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
)

// A fit compares the tables, as the stream describes them, with the needs of the mapping.
//
// If a table lacks something, the catalog decides. If that lacks it too, the session ends before the first such change. Otherwise the
// changes are from before a migration, and waiting would never end: their columns get the present names, and those that still lack
// something are marked as incomplete.
type fit struct {
	session *session
	// present is the catalog as it was last read.
	present *setup
	begin   pglogrepl.BeginMessage
	flaws   map[uint32]*flaws
	// root is the partitioned table that was described last. The description of the partition follows it.
	root *flaws
}

// flaws is what the changes of a table lack at this point of the stream.
type flaws struct {
	table   *table
	columns []string
	// then has the names in the stream, before any was replaced.
	then []string
	// missing says which column they lack, or is empty.
	missing string
	// spared has the columns that they lack without harm.
	spared []string
	// unlogged has, for the table or its partitions, the old values that the replica identity lacks.
	unlogged map[uint32][]source.Need
	// ofChange is what the last insertion or update lacked, and ofDelete what a deletion of this transaction did.
	ofChange, ofDelete string
}

func newFit(s *session) *fit { return &fit{session: s, present: s.setup, flaws: map[uint32]*flaws{}} }

// inspect sees each message before it is decoded, and may rename its columns.
func (f *fit) inspect(ctx context.Context, message pglogrepl.Message) error {
	root := f.root
	f.root = nil
	switch m := message.(type) {
	case *pglogrepl.TypeMessage:
		f.root = root
	case *pglogrepl.BeginMessage:
		f.begin = *m
		for _, fl := range f.flaws {
			fl.ofDelete = ""
		}
	case *pglogrepl.RelationMessage:
		if t := f.session.setup.table(m.RelationID); t != nil {
			return f.describe(ctx, t, m)
		} else if root != nil && root.hasColumns(m) { // a TRUNCATE describes other tables after it
			return f.identify(ctx, root, m)
		}
	case *pglogrepl.InsertMessage:
		if fl := f.flaws[m.RelationID]; fl != nil {
			fl.ofChange = cmp.Or(fl.missing, fl.ofDelete) // with a deletion, it may be an update
		}
	case *pglogrepl.UpdateMessage:
		if fl := f.flaws[m.RelationID]; fl != nil {
			fl.ofChange = cmp.Or(fl.missing, fl.lacksOld(m.OldTuple))
		}
	case *pglogrepl.DeleteMessage:
		if fl := f.flaws[m.RelationID]; fl != nil {
			fl.ofDelete = cmp.Or(fl.ofDelete, fl.missing, fl.lacksOld(m.OldTuple))
		}
	}
	return nil
}

// lacks returns source.Record.Incomplete for the change that is being decoded, or for a deletion of its transaction.
func (f *fit) lacks(t *table, kind source.Kind) string {
	switch fl := f.flaws[t.OID]; {
	case fl == nil:
		return ""
	case kind == source.Delete:
		return fl.ofDelete
	default:
		return fl.ofChange
	}
}

// spared returns the columns that the changes of a table lack without harm.
func (f *fit) spared(t *table) []string {
	if fl := f.flaws[t.OID]; fl != nil {
		return fl.spared
	}
	return nil
}

// table returns nil unless the OID is that of one of the tables.
func (s *setup) table(oid uint32) *table {
	if i := slices.IndexFunc(s.tables, func(t *table) bool { return t.OID == oid }); i >= 0 {
		return s.tables[i]
	}
	return nil
}

// needs returns those that a table meets. Those that it met at the start count too: for a step without a table, the checks are content
// with any other.
func (f *fit) needs(t *table) []source.Need {
	return slices.Concat(t.meets, cmp.Or(f.present.table(t.OID), t).meets)
}

func (f *fit) describe(ctx context.Context, t *table, m *pglogrepl.RelationMessage) error {
	fl := f.flaws[t.OID]
	if fl == nil {
		fl = &flaws{table: t, unlogged: map[uint32][]source.Need{}}
		f.flaws[t.OID] = fl
	}
	fl.then, fl.missing = nil, ""
	for _, c := range m.Columns {
		fl.then = append(fl.then, c.Name)
	}
	fl.columns = slices.Clone(fl.then)
	absent := func(n source.Need) bool { return !slices.Contains(fl.columns, n.Column) }
	mayBeBack := slices.ContainsFunc(f.present.sparedIn(t), func(name string) bool { return slices.Contains(fl.then, name) })
	if mayBeBack || slices.ContainsFunc(f.needs(t), absent) || len(without(t.Key, fl.then)) > 0 {
		if err := f.consult(ctx); err != nil {
			return err
		}
		present := cmp.Or(f.present.table(t.OID), t)
		if !slices.Equal(present.Key, t.Key) && !f.session.ReadOnly {
			return fmt.Errorf("the key of %s has changed, and is looked up again", t)
		}
		for i, name := range presentNames(fl.then, present) {
			if !slices.ContainsFunc(f.needs(t), func(n source.Need) bool { return n.Column == fl.then[i] }) {
				fl.columns[i], m.Columns[i].Name = name, name
			}
		}
	}
	fl.spared = without(f.present.sparedIn(t), fl.columns)
	for _, n := range f.needs(t) {
		if absent(n) && !n.Optional && !slices.Contains(f.present.spared, columnOf(n)) {
			fl.missing = cmp.Or(fl.missing, fmt.Sprintf("%s reads the column %s, which %s did not have at their time", n.Place, n.Column, t))
		}
	}
	if t.Kind == "p" {
		f.root = fl
		return nil
	}
	return f.identify(ctx, fl, m)
}

// hasColumns reports whether a description may be that of a partition of the table.
func (fl *flaws) hasColumns(m *pglogrepl.RelationMessage) bool {
	return slices.ContainsFunc(m.Columns, func(c *pglogrepl.RelationMessageColumn) bool { return slices.Contains(fl.then, c.Name) })
}

// identify takes the description of the table or partition that holds the rows.
func (f *fit) identify(ctx context.Context, fl *flaws, m *pglogrepl.RelationMessage) error {
	delete(fl.unlogged, m.RelationID)
	for _, n := range f.needs(fl.table) {
		i := slices.Index(fl.columns, n.Column)
		if i < 0 || !n.Old || n.Optional || m.ReplicaIdentity == 'f' {
			continue
		}
		if !slices.ContainsFunc(m.Columns, func(c *pglogrepl.RelationMessageColumn) bool {
			return c.Flags&1 != 0 && (c.Name == n.Column || c.Name == fl.then[i])
		}) {
			fl.unlogged[m.RelationID] = append(fl.unlogged[m.RelationID], n)
		}
	}
	if fl.unlogged[m.RelationID] == nil {
		return nil
	}
	return f.consult(ctx)
}

// lacksOld says what an old row lacks. A change does not name its partition, but one with the value is not of a partition without it.
func (fl *flaws) lacksOld(old *pglogrepl.TupleData) string {
	for _, needs := range fl.unlogged {
		for _, n := range needs {
			if i := slices.Index(fl.columns, n.Column); old == nil || i < 0 || old.Columns[i].DataType == pglogrepl.TupleDataTypeNull {
				return fmt.Sprintf("%s needs the old value of %s, which the replica identity of %s lacked at their time", n.Place, n.Column, fl.table)
			}
		}
	}
	return ""
}

// consult reads the catalog again, unless it was read after the present transaction. It fails if the needs are not met.
func (f *fit) consult(ctx context.Context) error {
	s := f.session
	if uint64(f.begin.FinalLSN) < f.present.Written {
		return nil
	}
	// The stream can have a transaction before other sessions see it.
	for {
		rows, err := query[struct{}](ctx, s.db, "select from pg_locks where locktype = 'transactionid' and transactionid = $1::text::xid and mode = 'ExclusiveLock'", f.begin.Xid)
		if err != nil {
			return fmt.Errorf("wait for transaction %d: %w", f.begin.Xid, err)
		} else if len(rows) == 0 {
			break
		}
		if err := signal.Sleep(ctx, s.poll/10); err != nil {
			return err
		}
	}
	found, err := s.check(ctx, s.db, false)
	if err != nil {
		_ = s.sink.Flush(ctx) // so that the earlier transactions are confirmed; otherwise they are read again
		return err
	}
	f.present = found
	s.doWithout(found)
	return nil
}
