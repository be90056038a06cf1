package guess

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/mapping"
)

func TestSinceNeedsAMaintainedColumn(t *testing.T) {
	const both, since = " created_at:time updated_at:time", "since: e.after.updated_at "
	times := strings.NewReplacer("T1", "2026-01-01T01:00:00+00", "T2", "2026-01-01T02:00:00.5+00", "L1", "2026-01-01T01:00:00", "L2", "2026-01-01T02:00:00")
	for _, c := range []struct{ columns, rows, later, want string }{
		{both, "1 new T1 T1; 2 paid T1 T2", "", since},
		{both + " status_changed_at:time", "1 paid T1 T2 T2", "", "since: e.after.status_changed_at "},
		{" createdAt:localtime lastModified:localtime", "1 paid L1 L2", "", `since: timestamp(e.after.lastModified) + duration("12h")`},
		{" updated_at:time", "1 new T1", "orders 1 status=paid updated_at=T2", since},
		{" updated_at:time", "1 new T1", "orders 1 updated_at=T2", "no row shows"},
		{both, "1 new T1 T1; 2 paid T1 T2", "orders 1 status=paid", "has left updated_at as it was"},
		{both, "1 new T1 T1; 2 paid T1 T1; 3 sent T1 T2", "", "still has the time of creation"},
		{"='new'" + both, "2 paid T1 T1; 3 sent T1 T2", "", "still has the time of creation"},
		{" created_at:time address_updated_at:time", "1 paid T1 T2", "", "no column such as"},
	} {
		table := "orders: *id status:text" + c.columns + "\n+ "
		p, err := planOf(table+times.Replace(c.rows), Options{}, times.Replace(c.later))
		if err != nil {
			t.Fatal(err)
		}
		_, err = mapping.Parse("m.yaml", p.Mapping())
		got := string(p.Mapping()) + p.Nodes[0].Since.Why
		if err != nil || !strings.Contains(got, c.want) || strings.Contains(got, "since:") != strings.HasPrefix(c.want, "since:") {
			t.Errorf("%v: %s (%v)", c, got, err)
		}
	}
}
