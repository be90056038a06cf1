package outbox

import (
	"context"
	"time"
)

// A RefusedRow is a row that is kept aside.
type RefusedRow struct {
	N       int64
	Created time.Time
	// Step has the first 2,048 characters.
	Step, Reason string
}

// Refused returns the oldest rows that are kept aside, and the number of all.
func (t Table) Refused(ctx context.Context, limit int) (rows []RefusedRow, total int64, err error) {
	s := t.session()
	defer s.close()
	found, err := s.run(ctx, `select n, %[1]s, left(step, %[2]d), refused, (select count(refused) from %[3]s) from %[3]s
		where refused is not null order by n limit %[4]d`, s.micros("created_at"), usualStep, s.quoted, limit)
	for _, columns := range found {
		rows = append(rows, RefusedRow{numberOf(columns[0]), timeOf(columns[1]).UTC(), columns[2], columns[3]})
		total = numberOf(columns[4])
	}
	return rows, total, err
}
