package join

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
)

// orphans finds the existing rows that count for an instance which no row adopts. A nil one finds none.
type orphans struct {
	*Joiner
	// space has an empty entry for each adopted instance, and after it the table of each of its rows.
	space string
}

// newOrphans returns nil unless the reading meets all rows. So an interrupted adoption lists no row that lacks its parent.
func newOrphans(j *Joiner, a *source.Adoption) *orphans {
	if !a.Whole {
		return nil
	}
	return &orphans{j, j.copies.Space()}
}

func (o *orphans) prefix(step *request) string {
	return o.space + step.Spec + "\x00" + step.Id + "\x00"
}

// expect notes the step of an existing row.
func (o *orphans) expect(f *mapping.Fact, step *request, once uint64) {
	if o != nil && f.Kind == mapping.Once && !o.rowless[f.Spec] {
		o.copies.Set(o.prefix(step)+strconv.FormatUint(once, 36), f.Table)
	}
}

// adopted notes a step that has got the past of its instance.
func (o *orphans) adopted(step *request) {
	if o != nil && (len(step.Past.GetSteps()) > 0 || step.Past.GetMore()) {
		o.copies.Set(o.prefix(step), "")
	}
}

// exists notes a step whose instance has a row.
func (o *orphans) exists(step *request) {
	if o != nil {
		o.copies.Set(o.prefix(step), "")
	}
}

// count counts the rows that are left, and frees the space.
func (o *orphans) count() {
	if o == nil {
		return
	}
	o.copies.Flush()
	adopted := "\x00"
	for key, table := range o.copies.Now().Scan(o.space, "") {
		if table == "" {
			adopted = key
		}
		if strings.HasPrefix(key, adopted) {
			continue
		}
		names := strings.Split(key, "\x00")
		detail := fmt.Sprintf("Existing rows of %s are in no total, since the row of their instance is missing, is bad, or is left out by when.", table)
		o.out.Doubt(table+", existing row of "+names[1], &mapping.Doubt{Kind: mapping.Orphan, Spec: names[0], Detail: detail})
	}
	o.copies.DeleteAll(o.space)
}
