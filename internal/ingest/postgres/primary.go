package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// The values of TakesWritesSQL.
const (
	writesYes = "yes"
	// writesMaybe: sessions are read-only by default, but a setting of this one hides that of the server, or a role or a subscription
	// may write all the same.
	writesMaybe = "maybe"
	writesNo    = "no"
)

// TakesWritesSQL is an expression that says whether the server takes the writes of an application: yes, maybe or no. It also sees a
// setting of the database that is newer than the connection.
const TakesWritesSQL = `(case
  when pg_is_in_recovery() then 'no'
  when not current_setting('default_transaction_read_only')::bool and not exists (
    select from pg_db_role_setting join pg_database d on d.oid = setdatabase
    where setrole = 0 and datname = current_database() and setconfig::text ~* 'default_transaction_read_only=(on|t|y|1)') then 'yes'
  when exists (
    select from pg_settings
    where name = 'default_transaction_read_only' and source in ('user', 'database user', 'client', 'session')) then 'maybe'
  when exists (
    select from pg_db_role_setting left join pg_database d on d.oid = setdatabase
    where setrole <> 0 and coalesce(datname = current_database(), true)
      and setconfig::text ~* 'default_transaction_read_only=(of|f|n|0)') then 'maybe'
  when exists (
    select from pg_subscription s join pg_database d on d.oid = s.subdbid
    where s.subenabled and datname = current_database()) then 'maybe'
  else 'no' end)`

// otherHostTime is how long a further host may take once one has answered.
const otherHostTime = 5 * time.Second

// A standing says which server a connection leads to, and whether that is the primary.
type standing struct {
	// started is the time at which the server has started. It tells servers apart.
	started string
	// writes is a value of TakesWritesSQL.
	writes string
	// timeline has eight hexadecimal digits, and grows with each promotion. It is set only where hosts are compared.
	timeline string
}

// standingOf asks with the simple protocol, which connections for replication and poolers speak too.
func standingOf(ctx context.Context, conn *pgconn.PgConn) (standing, error) {
	row, err := simpleRow(ctx, conn, "select extract(epoch from pg_postmaster_start_time()), "+TakesWritesSQL)
	if err != nil {
		return standing{}, fmt.Errorf("ask whether the server takes writes: %w", err)
	}
	return standing{started: string(row[0]), writes: string(row[1])}, nil
}

// standingAmongHosts is standingOf with the timeline, if only that can tell a former primary from the present one.
func standingAmongHosts(ctx context.Context, conn *pgconn.PgConn) (standing, error) {
	s, err := standingOf(ctx, conn)
	if err != nil || s.writes != writesMaybe {
		return s, err
	}
	if row, err := simpleRow(ctx, conn, "select left(pg_walfile_name(pg_current_wal_lsn()), 8)"); err == nil { // a hosted server may refuse
		s.timeline = string(row[0])
	}
	return s, nil
}

// outranks reports whether a server is more likely to be the primary than another.
func (s standing) outranks(other standing) bool {
	if s.writes == other.writes {
		return s.timeline > other.timeline
	}
	return s.writes == writesYes || other.writes == writesNo
}

func simpleRow(ctx context.Context, conn *pgconn.PgConn, sql string) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 {
		return nil, errors.New("the server did not answer with one row")
	}
	return results[0].Rows[0], nil
}

// Connect connects to the first host that takes writes, as target_session_attrs=read-write asks. If no host surely does, it takes the
// likeliest one that is no standby: a role may be read-only, and some commands only look at a server.
func Connect(ctx context.Context, c *pgconn.Config) (*pgconn.PgConn, error) {
	hosts := hostsOf(c)
	if len(hosts) == 1 {
		return pgconn.ConnectConfig(ctx, c)
	}
	var best *pgconn.PgConn
	var bestStanding standing
	var failures []error
	for _, host := range hosts {
		if bestStanding.writes == writesMaybe {
			host.ConnectTimeout = min(host.ConnectTimeout, otherHostTime)
		}
		conn, err := pgconn.ConnectConfig(ctx, host)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		found, err := standingAmongHosts(ctx, conn)
		switch {
		case err != nil:
			failures = append(failures, err)
			hangUp(conn)
		case best == nil:
			best, bestStanding = conn, found
		case found.outranks(bestStanding):
			hangUp(best)
			best, bestStanding = conn, found
		default:
			hangUp(conn)
		}
		if bestStanding.writes == writesYes {
			break
		}
	}
	if best == nil {
		return nil, errors.Join(failures...)
	}
	return best, nil
}

// hostsOf returns a connection string for each host of another.
func hostsOf(url *pgconn.Config) (all []*pgconn.Config) {
	first := &pgconn.FallbackConfig{Host: url.Host, Port: url.Port, TLSConfig: url.TLSConfig}
	for _, way := range append([]*pgconn.FallbackConfig{first}, url.Fallbacks...) {
		if i := slices.IndexFunc(all, func(c *pgconn.Config) bool { return c.Host == way.Host && c.Port == way.Port }); i >= 0 {
			all[i].Fallbacks = append(all[i].Fallbacks, way) // with or without TLS
			continue
		}
		c := url.Copy()
		c.Host, c.Port, c.TLSConfig, c.Fallbacks = way.Host, way.Port, way.TLSConfig, nil
		all = append(all, c)
	}
	return all
}
