package postgres

import (
	"context"
	"fmt"

	"github.com/spexio/spex/internal/text/wording"
)

// tableStatistics are what the cost of REPLICA IDENTITY FULL follows from. Sizes are in bytes.
type tableStatistics struct {
	// Rows is 0 if the table is empty, or nobody has counted them.
	Rows float64
	// Heap is the size of the table, and Toast that of its large values.
	Heap, Toast float64
	// Width is the average size of a row without its large values. It is 0 before ANALYZE, and if the role may not read the table.
	Width float64
	// Changes counts the updates and deletions of the last Seconds.
	Changes, Seconds float64
}

// statisticsSQL takes a part. Like the planner, it scales the last count of rows to the present size.
const statisticsSQL = `
select case when reltuples > 0 and relpages > 0 then reltuples / relpages * pg_relation_size(c.oid) / current_setting('block_size')::int
    else pg_stat_get_live_tuples(c.oid) end as rows,
  pg_relation_size(c.oid) as heap, coalesce(pg_relation_size(nullif(reltoastrelid, 0)), 0) as toast,
  (select 24 + sum(avg_width * (1 - null_frac)) from pg_stats where schemaname = nspname and tablename = relname and not inherited) as width,
  pg_stat_get_tuples_updated(c.oid) + pg_stat_get_tuples_deleted(c.oid) as changes,
  extract(epoch from now() - coalesce((select stats_reset from pg_stat_database where datname = current_database()),
    (select stats_reset from pg_stat_bgwriter))) as seconds
from pg_class c join pg_namespace n on n.oid = relnamespace where c.oid = $1::oid`

// costOfFull says how much more WAL a part writes with REPLICA IDENTITY FULL.
func costOfFull(ctx context.Context, d *db, p part) (string, error) {
	name := p.Schema + "." + p.Name
	stats, err := queryRow[tableStatistics](ctx, d, statisticsSQL, p.OID)
	if codeOf(err) != "" { // a hosted service may keep them to itself
		return fmt.Sprintf("%s: unknown, since the statistics cannot be read: %v", name, err), nil
	}
	if err != nil {
		return "", fmt.Errorf("read the statistics of %s: %w", name, err)
	}
	return name + ": " + stats.cost(), nil
}

func (s tableStatistics) cost() string {
	switch {
	case s.Heap == 0:
		return "unknown, since the table is empty"
	case s.Rows < 1:
		return "unknown, since the table has no statistics: run ANALYZE on it, and repeat this command"
	}
	width, about := s.Width, "about"
	if width == 0 {
		width, about = s.Heap/s.Rows, "up to" // with the free space
	}
	large := s.Toast / s.Rows
	each := width + large
	text := fmt.Sprintf("%s %s more WAL for each UPDATE or DELETE", about, wording.Bytes(uint64(each)))
	if large > width {
		text += ", mostly large values (TOAST), which are logged even if unchanged"
	}
	const hour, day = 3600, 24 * 3600
	switch {
	case s.Changes == 0:
		return text + "; the statistics count none so far"
	case s.Seconds < hour:
		return text + fmt.Sprintf("; %s for the %.0f so far", wording.Bytes(uint64(each*s.Changes)), s.Changes)
	}
	return text + fmt.Sprintf("; %s a day, at %.0f in the last %s", wording.Bytes(uint64(each*s.Changes*day/s.Seconds)), s.Changes, timeSpan(s.Seconds/hour))
}

func timeSpan(hours float64) string {
	if hours < 48 {
		return wording.Count(int(hours), "hour")
	}
	return wording.Count(int(hours/24), "day")
}
