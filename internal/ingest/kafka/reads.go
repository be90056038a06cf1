package kafka

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/spexio/spex/internal/ingest/source"
)

// remindEvery is how often a column that stays away counts as another gap, so that later changes do not look checked.
const remindEvery = 10 * time.Minute

// reads is what a mapping reads of rows. It notices the columns that their records no longer have.
type reads struct {
	needs []source.Need
	// ids has the columns that name instances. longIDs is set if one is a long integer of MongoDB.
	ids     []string
	longIDs bool
	// added has the fields that flattening adds to a row.
	added []string
	// told has when a column of a table was last reported.
	told map[[3]string]time.Time
}

func newReads(o source.Options, flat bool) reads {
	r := reads{needs: o.Needs, told: map[[3]string]time.Time{}}
	for _, keys := range o.IDFields {
		if flat {
			r.ids = append(r.ids, keys[0])
		} else if len(keys) > 1 && (keys[0] == "after" || keys[0] == "before") {
			r.ids, r.longIDs = append(r.ids, keys[1]), r.longIDs || slices.Equal(keys[1:], []string{"_id", "$numberLong"})
		}
	}
	r.ids = slices.Compact(slices.Sorted(slices.Values(r.ids)))
	if flat {
		r.needs = nil
		for _, keys := range o.Fields {
			if strings.HasPrefix(keys[0], addedPrefix) {
				r.added = append(r.added, keys[0])
			} else {
				r.needs = append(r.needs, source.Need{Column: keys[0]})
			}
		}
	}
	return r
}

// compare notes which columns of the mapping a row has, and counts a gap for each that only earlier rows of its table had. A column
// without a value is there, as null. The row is still mapped: the lack may concern only some of its steps.
func (r *reads) compare(c *change, t *table, tr *trail) {
	if len(r.needs) == 0 || c.ofMongoDB() || c.flat && c.after.Get("_id").Exists() { // documents have no fixed fields
		return
	}
	name := c.origin.Get("table").Str
	for _, n := range r.needs {
		if n.Table != "" && name != "" && n.Table != name || n.Old && c.op != "u" {
			continue
		}
		row, entry := c.after, n.Column+"\n"
		if n.Old {
			row, entry = c.before, "before."+entry
		}
		had := strings.HasPrefix(t.Columns, entry) || strings.Contains(t.Columns, "\n"+entry)
		switch which := [3]string{c.Topic, t.Source, entry}; {
		case row.Get(gjson.Escape(n.Column)).Exists():
			if !had {
				t.Columns += entry
			}
		case had && time.Since(r.told[which]) >= remindEvery:
			r.told[which] = time.Now()
			what, remedy := "column", "bring it back, or correct the mapping"
			if n.Old {
				what, remedy = "old value of the column", "with PostgreSQL, set REPLICA IDENTITY FULL"
			}
			tr.gap(fmt.Sprintf("the records of %s no longer have the %s %q, and what the mapping reads from it is not checked: %s", c.tableName(), what, n.Column, remedy), c.place()...)
			if !slices.ContainsFunc(r.needs, func(other source.Need) bool { return other.Column == n.Column && other.Old == n.Old && !other.Optional }) {
				t.Columns = strings.Replace("\n"+t.Columns, "\n"+entry, "\n", 1)[1:] // the mapping provides for it, so once is enough
			}
		}
	}
}
