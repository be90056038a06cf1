package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
)

// TakesWritesSQL is an expression that says whether the server takes the writes of an application. It also sees a setting of the
// database that is newer than the connection. It is unsure if a setting of the session's own role or connection string hides that of
// the server, and on a subscriber, which gets changes although it is read-only.
const TakesWritesSQL = `(select case
    when pg_is_in_recovery() then 'no'
    when is_own and not (session_is_read_only and database_is_read_only) then 'maybe'
    when not (session_is_read_only or database_is_read_only) then 'yes'
    when exists (select from pg_subscription where subenabled and subdbid = db) then 'maybe'
    else 'no' end
  from (
    select d.oid as db, s.setting::bool as session_is_read_only, s.source in ('user', 'database user', 'client', 'session') as is_own,
      exists (select from pg_db_role_setting
        where setrole = 0 and setdatabase = d.oid and setconfig::text ~* 'default_transaction_read_only=(on|t|y|1)') as database_is_read_only
    from pg_settings s, pg_database d
    where s.name = 'default_transaction_read_only' and d.datname = current_database()) as found)`

// UnsureWarning is for a source that reads a server although TakesWritesSQL does not say yes.
const UnsureWarning = "Spex cannot see whether this server takes writes, since default_transaction_read_only is set for Spex's own role " +
	"or connection string, or has always been on. After a planned switchover, it takes the former primary for idle until the " +
	"connection string leads to the new one. If you can, remove that setting"

// otherHostTime is how long a further host may take once one has answered.
const otherHostTime = 5 * time.Second

// A standing says which server a connection leads to, and whether that is the primary.
type standing struct {
	// started is the time at which the server has started. It tells servers apart.
	started string
	writes  source.TakesWrites
	// transactions changes whenever a transaction that has written ends.
	transactions string
	// timeline has eight hexadecimal digits, and grows with each promotion. It is set only where hosts are compared.
	timeline string
}

// standingOf asks with the simple protocol, which connections for replication and poolers speak too.
func standingOf(ctx context.Context, conn *pgconn.PgConn) (standing, error) {
	row, err := simpleRow(ctx, conn, "select extract(epoch from pg_postmaster_start_time()), txid_current_snapshot(), "+TakesWritesSQL)
	if err != nil {
		return standing{}, fmt.Errorf("ask whether the server takes writes: %w", err)
	}
	return standing{started: string(row[0]), transactions: string(row[1]), writes: source.TakesWrites(row[2])}, nil
}

// standingAmongHosts is standingOf with the timeline, if only that can tell a former primary from the present one.
func standingAmongHosts(ctx context.Context, conn *pgconn.PgConn) (standing, error) {
	s, err := standingOf(ctx, conn)
	if err != nil || s.writes == source.WritesYes {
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
	return s.writes == source.WritesYes || other.writes == source.WritesNo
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
		if best != nil {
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
		if bestStanding.writes == source.WritesYes {
			break
		}
	}
	if best == nil {
		return nil, errors.Join(failures...)
	}
	return best, nil
}

// HasMoved reports whether new connections lead to another primary than conn. It is for a source that cannot tell whether its server
// is read-only. It fails only if conn does: that may outlast a password, for example.
func HasMoved(ctx context.Context, c *pgconn.Config, conn *pgconn.PgConn, patience time.Duration) (bool, error) {
	hasOneHost, ask := len(hostsOf(c)) == 1, standingAmongHosts
	if hasOneHost {
		ask = standingOf
	}
	own, err := ask(ctx, conn)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	fresh, err := Connect(ctx, c)
	if err != nil {
		return false, nil
	}
	defer hangUp(fresh)
	other, err := ask(ctx, fresh)
	isFormer := other.writes == source.WritesNo && own.writes != source.WritesNo
	isOtherPrimary := err == nil && other.started != own.started && !isFormer
	return isOtherPrimary && (hasOneHost || other.outranks(own)), nil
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
