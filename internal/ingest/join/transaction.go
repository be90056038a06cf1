package join

import (
	"strconv"

	"github.com/spexio/spex/internal/ingest/rows"
	"github.com/spexio/spex/internal/ingest/source"
)

// A transaction has the changes that wait for their commit. They are applied to the copies as they come.
type transaction struct {
	copies *copies
	// records has the changes by their numbers, up to length.
	records *rows.Spill[change]
	length  int
	// firstDelete is the number of the first deletion, plus one. The source puts them last, in their order.
	firstDelete int
	// truncated has the tables that it has emptied.
	truncated []string
	// net has what became of each row of the plan's tables.
	net *rows.Spill[net]
	// earlier has the copies as they were before, once pinned is set.
	earlier rows.View
	pinned  bool
	// begun has the instances that the transaction begins after a row that may lead to them, and held the steps that wait for that.
	begun *rows.Spill[beginning]
	held  *rows.Spill[[]byte]
	// ended has the instances whose own rows it deletes, once commit.ends has looked for them.
	ended *rows.Spill[bool]
	// touched has the instances that are owed the step of at_commit, by their ids.
	touched *rows.Spill[owed]
	// rekeyed has the indexes of the deletions that only stand for the old key of a row, and early the numbers of the deletions that
	// have had steps or an error before their turn.
	rekeyed, early *rows.Spill[bool]
	// firstEdit is the number of the first change of one of the plan's tables, plus one. lateInsert is set if an insert follows it.
	firstEdit  int
	lateInsert bool
}

// The fields of these types are exported for rows.Spill.
type (
	change struct {
		source.Record
		// Row is the key of its row in net, if it is there. Insert is set for one.
		Row    []byte
		Insert bool
	}
	net struct {
		// Before and After are the row at both ends of the transaction. Known and Whole are as in an edit.
		Before, After rows.Row
		Known, Whole  bool
		// Inserted is set if the transaction has inserted it, and Moved if it has had another key.
		Inserted, Moved bool
		// First and Last are the numbers of its first and its last change.
		First, Last int
	}
	beginning struct{ Change, Held int }
	owed      struct {
		// Spec is "" for a forgotten instance. OnlyDeleted is the result of commit.onlyDeleted.
		Spec        string
		OnlyDeleted bool
	}
)

func newTransaction(c *copies, limit int) *transaction {
	s := c.Scratch
	return &transaction{
		copies: c, records: rows.NewSpill[change](s, limit), net: rows.NewSpill[net](s, limit), begun: rows.NewSpill[beginning](s, limit), held: rows.NewSpill[[]byte](s, limit),
		ended: rows.NewSpill[bool](s, limit), rekeyed: rows.NewSpill[bool](s, limit), early: rows.NewSpill[bool](s, limit),
		touched: rows.NewSpill[owed](s, limit),
	}
}

// pin must be called before the copies change.
func (tx *transaction) pin() {
	if !tx.pinned {
		tx.earlier, tx.pinned = tx.copies.Pin(), true
	}
}

// before returns the copies as they were before the transaction.
func (tx *transaction) before() rows.View {
	if tx.pinned {
		return tx.earlier
	}
	return tx.copies.Now()
}

func (t *table) netKey(row rows.Row) string { return t.Name + "\x00" + t.KeyOf(row) }

func (tx *transaction) add(r *source.Record) {
	c := change{Record: *r, Insert: rows.Row(r.JSON).Get(opPath) == `"c"`}
	tx.lateInsert = tx.lateInsert || c.Insert && tx.firstEdit > 0
	if t := tx.copies.tables[r.Table]; t != nil && r.Kind != source.Resync {
		c.Row = []byte(tx.apply(t, t.editOf(r)))
		if r.NewKey && !t.onlyKey {
			tx.rekeyed.Set(strconv.FormatUint(r.Position.Index-1, 10), true, 0)
		}
		if tx.firstEdit == 0 {
			tx.firstEdit = tx.length + 1
		}
	}
	tx.records.Set(strconv.Itoa(tx.length), c, len(r.JSON))
	if r.Kind == source.Delete && tx.firstDelete == 0 {
		tx.firstDelete = tx.length + 1
	}
	tx.length++
}

// apply returns the key of the row in net.
func (tx *transaction) apply(t *table, e edit) string {
	key := t.netKey(e.row())
	if !t.HasKey() { // nothing tells which changes are of one row
		key = strconv.Itoa(tx.length)
	}
	n, seen := tx.net.Get(key)
	if !seen {
		n = net{Before: e.before, Known: e.known, Inserted: e.before == "" && e.moved == "", First: tx.length}
		if e.moved != "" {
			n.Moved, n.Before, n.Known = true, e.moved, e.movedKnown
		}
	}
	n.After, n.Whole, n.Last = e.after, e.whole, tx.length
	if t.Kept {
		switch tx.pin(); {
		case !t.HasKey():
			t.count(e, 1)
		case e.before == "":
			t.Load(e.after)
		default:
			t.Set(t.KeyOf(e.row()), e.after)
		}
	}
	tx.net.Set(key, n, len(n.Before)+len(n.After))
	return key
}

func (tx *transaction) change(i int) change {
	c, _ := tx.records.Get(strconv.Itoa(i)) // after a failure it is empty, and the scratch has the error
	return c
}

// end makes room for the next transaction.
func (tx *transaction) end() {
	if tx.pinned {
		tx.earlier.Close()
	}
	tx.truncated = nil
	tx.records.Clear()
	tx.net.Clear()
	tx.begun.Clear()
	tx.held.Clear()
	tx.ended.Clear()
	tx.rekeyed.Clear()
	tx.early.Clear()
	tx.touched.Clear()
	tx.length, tx.firstDelete, tx.pinned, tx.firstEdit, tx.lateInsert = 0, 0, false, 0, false
}
