package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"
)

const mysqlExample = "mysql://USER:PASSWORD@HOST:3306/DATABASE"

// Only sysdate tells apart the rows of one statement, and dates the row of a trigger after its locks. It has the zone of the session, so
// created_at adds the age of the statement, without the half hours of a change to or from summer time.
var mySQL = dialect{
	create: `CREATE TABLE %s (
  n          bigint NOT NULL AUTO_INCREMENT PRIMARY KEY,
  id         varchar(36) NOT NULL DEFAULT (uuid()),
  -- The time of this row in UTC, not that of its statement.
  created_at datetime(6) NOT NULL DEFAULT (utc_timestamp(6) + INTERVAL
               mod(timestampdiff(MICROSECOND, now(6), sysdate(6)) + 3600000000, 1800000000) MICROSECOND),
  step       longtext,
  refused    text
) ENGINE = InnoDB, CHARACTER SET utf8mb4, COLLATE utf8mb4_bin;
`,
	quote:       "`",
	now:         "utc_timestamp(6)",
	unlessThere: "on duplicate key update n = n",
	deleteRows:  "delete o",
	byKey:       "force index (primary)",
	covering:    mysqlCovering,
	micros:      func(time string) string { return "timestampdiff(microsecond, '1970-01-01', " + time + ")" },
	literal:     func(text string) string { return "x'" + hex.EncodeToString([]byte(text)) + "'" }, // the same in each sql_mode

	server:       mysqlServer,
	installation: mysqlServer,
	// MariaDB 12 has words for the values of read_only.
	takesWrites: "if(concat(@@read_only) not in ('0', 'OFF') or @@innodb_read_only, 'no', 'yes')",

	findWriters: func(string) string { return "set transaction isolation level read uncommitted" },
}

const mysqlServer = "concat_ws(' ', @@hostname, @@port, @@server_id)"

// mysqlCovering names each run of consecutive numbers as a range, which costs the server a quarter less than a list. InnoDB also locks
// the row behind a range, and an open transaction may have that row. So each range ends before the last row of its run.
func mysqlCovering(numbers []int64) string {
	var terms []string
	for len(numbers) > 0 {
		run := 1
		for run < len(numbers) && numbers[run] == numbers[run-1]+1 {
			run++
		}
		first, last := numbers[0], numbers[run-1]
		if first < last {
			terms = append(terms, fmt.Sprintf("n between %d and %d", first, last-1))
		}
		terms = append(terms, fmt.Sprintf("n = %d", last))
		numbers = numbers[run:]
	}
	return "(" + strings.Join(terms, " or ") + ")"
}

func mysqlTable(variable, text string) (Table, error) {
	config, err := parseMySQL(text)
	if err != nil {
		return Table{}, fmt.Errorf("the environment variable %s: %w", variable, err)
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return Table{}, err
	}
	connect := func(ctx context.Context) (connection, error) {
		db := sql.OpenDB(connector)
		conn, err := db.Conn(ctx)
		if err != nil {
			return nil, errors.Join(explainMySQL(err), db.Close())
		}
		c := mysqlConnection{db, conn}
		// The default level would lock the gaps between rows, and so block inserts.
		if _, err := c.run(ctx, "set session transaction isolation level read committed"); err != nil {
			c.close()
			return nil, err
		}
		return c, nil
	}
	return Table{dialect: &mySQL, database: config.DBName, connect: connect}, nil
}

// parseMySQL reads a URL. Its errors quote nothing, since any part may be the tail of a password.
func parseMySQL(text string) (*mysql.Config, error) {
	u, err := url.Parse(text)
	if err != nil || len(u.Path) < 2 || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") {
		return nil, errors.New("write " + mysqlExample + ", with %40 for @, %2F for /, %3F for ?, %23 for # and %25 for % in a name or password")
	}
	c := mysql.NewConfig()
	c.User, c.DBName = u.User.Username(), u.Path[1:]
	c.Passwd, _ = u.User.Password()
	c.Net, c.Addr = "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "3306"))
	c.Logger = &mysql.NopLogger{}
	c.Params = map[string]string{"autocommit": "1", "sql_safe_updates": "0", "lock_wait_timeout": "20", "innodb_lock_wait_timeout": "20"}
	if socket := u.Query().Get("socket"); socket != "" {
		c.Net, c.Addr = "unix", socket
	}
	return c, secureMySQL(c, u)
}

type mysqlConnection struct {
	db   *sql.DB
	conn *sql.Conn
}

func (c mysqlConnection) run(ctx context.Context, statement string) (rows [][]string, err error) {
	result, err := c.conn.QueryContext(ctx, statement)
	if err != nil {
		return nil, explainMySQL(err)
	}
	defer result.Close()
	columns, err := result.Columns()
	if err != nil {
		return nil, err
	}
	values, into := make([]sql.RawBytes, len(columns)), make([]any, len(columns))
	for i := range values {
		into[i] = &values[i]
	}
	for result.Next() {
		if err := result.Scan(into...); err != nil {
			return nil, err
		}
		rows = append(rows, texts(values))
	}
	return rows, result.Err()
}

// close has no error, since nothing is open.
func (c mysqlConnection) close() {
	_ = c.conn.Close()
	_ = c.db.Close()
}

// mysqlAdvice has the advice for the numbers of mistakes.
var mysqlAdvice = map[uint16]string{
	1044: correctURL, 1045: correctURL, 1049: correctURL,
	1054: createTable, 1146: createTable,
	1142: grantRights, 1143: grantRights,
	1665: "set binlog_format to ROW or MIXED",
}

func explainMySQL(err error) error {
	if refusal, ok := errors.AsType[*mysql.MySQLError](err); ok && mysqlAdvice[refusal.Number] != "" {
		return mistake{refusal, mysqlAdvice[refusal.Number]}
	}
	return err
}
