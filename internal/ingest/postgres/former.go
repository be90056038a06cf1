package postgres

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/sys/signal"
)

// A leftover is a slot of the mapping on a standby, which has kept it from its time as the primary. Nothing moves it, so it keeps
// all WAL there.
type leftover struct {
	Name string
	Kept int64
}

// leftoversSQL takes the slot, the prefix of its other names, and the system. It leaves out the copies that a standby keeps in step.
const leftoversSQL = `
select slot_name as name, greatest(pg_last_wal_replay_lsn() - restart_lsn, 0) as kept from pg_replication_slots s
where pg_is_in_recovery() and (select system_identifier::text from pg_control_system()) = $3
  and database = current_database() and plugin = 'pgoutput' and not temporary and not active
  and not coalesce((to_jsonb(s) -> 'synced')::bool, false) and (slot_name = $1 or starts_with(slot_name, $2)) order by 1`

// visitLeftovers calls f with each leftover on the hosts of the connection string. primary is connected to the primary. It returns the
// hosts that could not be asked.
func (s *reader) visitLeftovers(ctx context.Context, primary *db, f func(host string, d *db, sl leftover) error) (silent []string, err error) {
	hosts := hostsOf(s.url)
	if len(hosts) == 1 {
		return nil, nil
	}
	// A role that may not ask for the system gets a list of hosts that are silent.
	own, unknown := queryRow[struct{ System string }](ctx, primary, "select system_identifier::text as system from pg_control_system()")
	for _, c := range hosts {
		host := net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port)))
		c.ValidateConnect = nil // it refuses a standby
		conn, err := pgconn.ConnectConfig(ctx, c)
		if err != nil {
			silent = append(silent, host)
			continue
		}
		d := &db{conn: conn}
		found, asked := query[leftover](ctx, d, leftoversSQL, s.Slot, s.prefix(), own.System)
		if asked != nil || unknown != nil {
			silent = append(silent, host)
		}
		for _, sl := range found {
			if _, ours := s.progressOf(sl.Name); err == nil && (ours || sl.Name == s.Slot) {
				err = f(host, d, sl)
			}
		}
		if hangUp(conn); err != nil {
			return silent, fmt.Errorf("%s: %w", host, err)
		}
	}
	return silent, nil
}

// watchStandbys warns of each leftover, and again whenever its WAL has doubled, until ctx ends.
func (s *session) watchStandbys(ctx context.Context) {
	for next := map[string]int64{}; ; {
		_, _ = s.visitLeftovers(ctx, s.db, func(host string, _ *db, sl leftover) error { // a standby may be down
			if sl.Kept >= next[host+sl.Name] {
				next[host+sl.Name] = max(2*sl.Kept, s.warnAt)
				s.Log.Warn("the former primary still has the replication slot, which keeps all WAL there and may fill its disk: drop it on that server",
					"host", host, "kept_mb", sl.Kept>>20, "fix", dropSlotSQL(sl.Name))
			}
			return nil
		})
		if signal.Sleep(ctx, s.recheck) != nil {
			return
		}
	}
}

// warnOfFailover is for a connection string with one address, behind which the former primary cannot be found.
func (s *session) warnOfFailover(m *memo) {
	if m.Run != "" && m.Timeline != s.timeline && len(hostsOf(s.url)) == 1 {
		s.Log.Warn("the database has a new timeline, as after a failover. If the former primary runs on as a standby, it still has the replication slot, "+
			"which keeps all WAL there: drop it on that server", "fix", dropSlotSQL(s.Slot))
	}
}

func dropSlotSQL(name string) string {
	return "SELECT pg_drop_replication_slot(" + literal(name) + ");"
}
