package postgres

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pglogrepl"

	"github.com/spexio/spex/internal/ingest/source"
)

// A decoder turns the messages of pgoutput into records.
//
// Deletes wait for the end of their transaction, since a row that is inserted again has only
// been updated: pg-boss fails a job in this way, and PostgreSQL so moves a row to another
// partition. They keep their own positions. So if the instance has gone on under another
// key, Spex drops the delete as older than what it has.
type decoder struct {
	*session
	span
	// sink is that of the session, or the rehearsal. derived names the stream of ofRows.
	sink    source.Sink
	derived string
	// relations has nil for the tables of the publication that are not the mapping's.
	relations map[uint32]*relation
	enums     map[uint32][]enumColumn
	// bases has the base types of domains.
	bases   map[uint32]uint32
	fit     *fit
	sceptic *sceptic

	// open is set within a transaction, and the rest is about that.
	open    bool
	commit  origin
	changes uint32
	deletes deletes
	twins   twins
	effects effects
	// transaction goes into the records. The follower sets its changes before it begins.
	transaction source.Transaction
	// truncated has the position of the last TRUNCATE of each table.
	truncated map[*table]source.Position

	text []byte
}

// A relation is a table as the stream describes it at present.
type relation struct {
	*shape
	stream   string
	digester *digester
	// thinned is set if the table has lost a partition, whose rows may be inserted again.
	thinned bool
	// key has the columns that identify a row, and spare the numbers of the other columns of the primary key.
	key   []string
	spare []int
	// place is the prefix of the places in the transaction that commits at placeOf.
	place   string
	placeOf pglogrepl.LSN
}

func newDecoder(s *session, sp span) *decoder {
	return &decoder{
		session: s, span: sp, sink: cmp.Or(sp.rehearsal, s.sink), derived: s.streamOf(ofRows), fit: newFit(s), sceptic: newSceptic(sp),
		relations: map[uint32]*relation{}, enums: map[uint32][]enumColumn{}, bases: map[uint32]uint32{}, truncated: map[*table]source.Position{},
	}
}

func (d *decoder) decode(ctx context.Context, message pglogrepl.Message) error {
	switch m := message.(type) {
	case *pglogrepl.TypeMessage:
		if m.Namespace == "" { // pg_catalog
			d.bases[m.DataType] = builtinTypes[m.Name]
		}
	case *pglogrepl.RelationMessage:
		d.describe(m)
		return d.meet(ctx, m)
	case *pglogrepl.BeginMessage:
		d.open, d.commit, d.changes = true, origin{m.FinalLSN, m.Xid, m.CommitTime}, 0
		d.transaction.ID = strconv.FormatUint(uint64(m.Xid), 10)
		if d.rehearsal == nil {
			d.keeper.reads(d.commit)
		}
	case *pglogrepl.InsertMessage:
		return d.change(ctx, m.RelationID, 'c', 0, nil, m.Tuple)
	case *pglogrepl.UpdateMessage:
		return d.change(ctx, m.RelationID, 'u', m.OldTupleType, m.OldTuple, m.NewTuple)
	case *pglogrepl.DeleteMessage:
		return d.change(ctx, m.RelationID, 'd', m.OldTupleType, m.OldTuple, nil)
	case *pglogrepl.TruncateMessage:
		if err := d.twins.release(ctx, d.sink); err != nil {
			return err
		}
		d.changes++
		for _, id := range m.RelationIDs {
			if r := d.relations[id]; r != nil {
				e := d.effects.on(r)
				e.net, e.truncated = r.digester.empty, true
				d.truncated[r.table] = d.position(r.stream, d.commit.lsn, d.changes)
				if tx, ok := d.sink.(source.Transactional); ok {
					tx.Truncate(r.table.Name)
				}
			}
		}
	case *pglogrepl.CommitMessage:
		d.open = false
		if err := d.meetDeletions(ctx); err != nil {
			return err
		}
		d.countCommit()
		return d.finish(ctx)
	}
	return nil
}

func (d *decoder) describe(m *pglogrepl.RelationMessage) {
	i := slices.IndexFunc(d.tables, func(t *table) bool { return t.OID == m.RelationID })
	if i < 0 {
		return
	}
	r := &relation{shape: newShape(d.Database, d.tables[i]), stream: d.streamOf(d.tables[i]), key: d.identifying(d.tables[i])}
	r.digester = d.newDigester(r.table)
	r.nulls = d.fit.spared(r.table)
	r.thinned = slices.Contains(d.thinnedTables(), r.table.Name)
	for place, c := range m.Columns {
		typ, isDomain := d.bases[c.DataType]
		if !isDomain {
			typ = c.DataType
		}
		r.digester.locate(c.Name, typ, place)
		key := c.Flags&1 != 0
		if m.ReplicaIdentity == 'f' { // then all columns have the flag
			key = slices.Contains(r.table.Key, c.Name)
		}
		if slices.Contains(without(r.table.Key, r.key), c.Name) {
			r.spare = append(r.spare, len(r.columns))
		}
		r.add(c.Name, typ, key)
	}
	d.relations[m.RelationID] = r
}

func values(t *pglogrepl.TupleData) []value {
	if t == nil {
		return nil
	}
	row := make([]value, len(t.Columns))
	for i, c := range t.Columns {
		row[i] = value{text: c.Data, null: c.DataType == pglogrepl.TupleDataTypeNull, absent: c.DataType == pglogrepl.TupleDataTypeToast}
	}
	return row
}

// trimOld reports whether an old row is whole. If it is only a key, the nulls that stand for the
// other columns become absent. The kind of the tuple tells the truth only without partitions:
// it follows the replica identity of the root, and the values follow that of the partition.
func (r *relation) trimOld(old []value, kind uint8) (whole bool) {
	whole = kind == pglogrepl.UpdateMessageTupleTypeOld && r.table.Kind != "p"
	for i, v := range old {
		whole = whole || r.hasKey() && !r.columns[i].key && !v.null
	}
	for i := range old {
		old[i].absent = old[i].absent || !whole && old[i].null
	}
	return whole
}

func (r *relation) hasKey() bool {
	return slices.ContainsFunc(r.columns, func(c column) bool { return c.key })
}

// change takes an insert (c), an update (u) or a delete (d).
func (d *decoder) change(ctx context.Context, id uint32, op byte, oldKind uint8, oldTuple, newTuple *pglogrepl.TupleData) error {
	d.changes++
	r := d.relations[id]
	if r == nil {
		return nil
	}
	if op != 'u' && d.backlog != nil && slices.Contains(d.backlog.moves, move{d.commit.lsn, id, op == 'c'}) {
		return nil
	}
	old, row := values(oldTuple), values(newTuple)
	if err := d.meetValues(ctx, id, old, row); err != nil {
		return err
	}
	whole := old != nil && r.trimOld(old, oldKind)
	// An unchanged TOAST value is not sent again, but the old row may have it.
	for i := range min(len(row), len(old)) {
		if row[i].absent {
			row[i] = old[i]
		}
	}
	d.effects.on(r).count(r.digester, op, old, row)
	if d.audit != nil {
		if op == 'c' {
			d.audit.insert(r, row)
		}
		return nil
	}
	var before, oldKey []byte
	newKey := false
	if old != nil {
		gone := deleted{relation: id, change: d.changes, whole: whole}
		gone.row = slices.Clone(r.object(old))
		if op == 'd' || r.hasKey() && r.keyOf(old) != r.keyOf(row) {
			if err := d.leave(r, old, gone); err != nil || op == 'd' {
				return err
			}
			d.changes, newKey = d.changes+1, true
		}
		oldKey = gone.row
		if gone.whole {
			before = gone.row
		}
	}
	if gone, found, err := d.deletes.take(r, row); err != nil {
		return err
	} else if found {
		oldKey = gone.row
		if op, before, newKey = 'u', nil, false; gone.whole {
			before = gone.row
		}
	}
	d.twins.note(r, old, row, d.changes, op == 'c' || newKey)
	if before == nil || newKey {
		old = nil
	}
	doubt := d.sceptic.weigh(r, old, row)
	if doubt == source.Restated {
		if err := d.restate(ctx, r, before, d.commit); err != nil {
			return err
		}
	}
	after := r.object(row)
	if op == 'u' {
		known := before
		if known == nil {
			known = after
		}
		if err := d.resync(ctx, r, known); err != nil {
			return err
		}
	}
	if oldKey != nil && !newKey && r.moved(oldKey, after) {
		before = oldKey
	}
	return d.put(ctx, r, source.Change, d.changes, newKey, doubt, r.appendRecord(d.text[:0], op, before, after, d.commit))
}

// resync goes before a change while a gap is being closed. Its position is the end of the gap, so
// it counts only if the instance has had no record since, and then keeps the change from being
// judged against the state from before the gap.
func (d *decoder) resync(ctx context.Context, r *relation, row []byte) error {
	if d.gapEnd == 0 {
		return nil
	}
	return d.restate(ctx, r, row, origin{lsn: d.gapEnd})
}

// restate hands over a row as it was at a snapshot, or just before a commit.
func (d *decoder) restate(ctx context.Context, r *relation, row []byte, at origin) error {
	record := source.Record{
		JSON: string(r.appendRecord(nil, 'r', nil, row, at)), Kind: source.Resync, Key: r.table.Key,
		Place: d.placeOf(r, d.changes), Position: d.position(r.stream, at.lsn, 0),
	}
	if !at.time.IsZero() {
		record.Time, record.Database = at.time, d.database
	}
	return ofSink(ctx, d.sink.Put(ctx, record))
}

func (d *decoder) placeOf(r *relation, change uint32) source.Place {
	if r.placeOf != d.commit.lsn {
		r.placeOf, r.place = d.commit.lsn, fmt.Sprintf("%s, commit %s, change ", r.table, d.commit.lsn)
	}
	return source.Place{Prefix: r.place, Number: int64(change)}
}

func (d *decoder) put(ctx context.Context, r *relation, kind source.Kind, change uint32, newKey bool, doubt source.Doubt, text []byte) error {
	d.text = text
	return d.twins.put(ctx, d.sink, change, source.Record{
		JSON: string(text), Kind: kind, Key: r.key, Place: d.placeOf(r, change), Position: d.position(r.stream, d.commit.lsn, change), Time: d.commit.time,
		Table: r.table.Name, NewKey: newKey, Incomplete: d.fit.lacks(r.table, kind), Database: d.database, Doubt: doubt,
		MayHaveCounted: r.thinned, Transaction: d.transaction,
		MayHaveExisted: r.table.mayEnter() && bytes.HasPrefix(text, []byte(`{"op":"c"`)),
	})
}

// countCommit adds the transaction to the census.
func (d *decoder) countCommit() {
	if d.audit != nil {
		d.audit.commit(d.commit, d.effects)
	} else if d.rehearsal == nil {
		d.keeper.count(d.commit.lsn, d.effects)
	}
	d.effects = d.effects[:0]
}

// finish hands over what the transaction has removed for good.
func (d *decoder) finish(ctx context.Context) error {
	if err := d.twins.release(ctx, d.sink); err != nil {
		return err
	}
	if err := d.deletes.drain(func(gone deleted) error {
		r := d.relations[gone.relation]
		if gone.whole {
			if err := d.resync(ctx, r, gone.row); err != nil {
				return err
			}
		}
		return d.put(ctx, r, source.Delete, gone.change, false, d.sceptic.doubt(), r.appendRecord(d.text[:0], 'd', gone.row, nil, d.commit))
	}); err != nil {
		return err
	}
	if err := d.commitRows(ctx); err != nil || len(d.truncated) == 0 {
		return err
	}
	if d.rehearsal != nil {
		clear(d.truncated)
		return nil
	}
	gone := source.Gone{Gap: d.gapEnd != 0 || d.sceptic.doubt() != source.NoDoubt, Time: d.commit.time}
	var names []string
	for t, position := range d.truncated {
		gone.Before, names = append(gone.Before, position), append(names, t.String())
		gone.Tables = append(gone.Tables, t.Name)
	}
	clear(d.truncated)
	n, err := d.sweep(ctx, gone)
	if err == nil {
		d.Log.Info("TRUNCATE counts as the deletion of all rows", "tables", names, "commit", d.commit.lsn.String(), "instances", n)
	}
	return err
}
