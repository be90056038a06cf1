package guess

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/testkit/tables"
)

func TestWhichNumbersAreTimes(t *testing.T) {
	const recent, older = "1772355000 1772355600", "1760000000 1770000000"
	for _, c := range []struct {
		column, values, amount string
		isTime                 bool
	}{
		{column: "paid_at", values: "0 -1 " + older, isTime: true},
		{column: "paid_at", values: "0", isTime: true},
		{column: "startedAtEpochMs?", values: "-", isTime: true},
		{column: "price_changed_at:decimal", values: "1772355000.25", isTime: true},
		{column: "expires_at", values: older + " 9223372036854775807", isTime: true},
		{column: "run_time", values: older, isTime: true},
		{column: "stopped", values: older, isTime: true},
		{column: "beendet", values: recent, isTime: true},
		{column: "umsatz", values: older},
		{column: "paid_at", values: recent, amount: "paid_at"},
		{column: "reorder_at", values: "5 20"},
		{column: "leader_epoch", values: "0"},
		{column: "due_date", values: "20260301"},
		{column: "run_time", values: "1200000000 1772355000 3100000000"},
		{column: "run_time", values: "40000 1772355000"},
		{column: "elapsed_ns", values: recent},
		{column: "amount_refunded", values: recent},
		{column: "message_id", values: "1772355000000000000"},
	} {
		for _, isWatched := range []bool{false, true} {
			db := tables.New("jobs: *id status_id>statuses " + c.column + "\nstatuses: *id name:text\n+ 1 new")
			inserts := ""
			for id, value := range strings.Fields(c.values) {
				inserts += fmt.Sprintln("+jobs", id, 1, value)
			}
			if !isWatched {
				db.Watch(inserts)
				inserts = ""
			}
			var o Options
			if c.amount != "" {
				o.Amount = map[string]string{"": c.amount}
			}
			p, err := New(db.Tables[0], db.Tables, o, db.Sample)
			if err != nil {
				t.Fatal(err)
			}
			p.sampler = func(schema.Pick) (schema.Sample, error) {
				t.Error("a sample is taken after the watch")
				return schema.Sample{}, nil
			}
			if err := p.Observe(db.Watch(inserts), time.Unix(1772355600, 0)); err != nil {
				t.Fatal(err)
			}
			column := db.Tables[0].Columns[2]
			isNumber := slices.Contains(p.Nodes[0].numbers, column.Name) || keyWords.ends(column.Name) && !isTime(column)
			if isTime(column) != c.isTime || isNumber == c.isTime {
				t.Errorf("%v, watched %t: %v, with the numbers %v", c, isWatched, column, p.Nodes[0].numbers)
			}
		}
	}
}

func TestTheTimeOptionRefusesOtherNumbers(t *testing.T) {
	const bills = "bills: *id status:text\n+ 1 open\nfees: *id bill_id>bills amount days\n"
	for rows, watched := range map[string]string{"+ 1 1 5 30": "", "": "+fees 1 1 5 30"} {
		_, err := planOf(bills+rows, Options{Time: map[string]string{"fees": "days"}}, watched)
		if _, is := errors.AsType[OptionError](err); !is {
			t.Errorf("%q, %q: %v", rows, watched, err)
		}
	}
}
