package outbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	// DefaultTable is the usual name of the table.
	DefaultTable = "spex_outbox"
	// URLVariable is the usual environment variable with the connection string.
	URLVariable = "DATABASE_URL"
	// answerTime is how long a server may take for a statement.
	answerTime = 30 * time.Second
)

// A dialect has the SQL in which the databases differ.
type dialect struct {
	// create makes the table %[1]s.
	create string
	quote  string
	now    string
	// server is an expression that changes with a failover, and installation one that differs between unrelated servers.
	server, installation string
	// takesWrites is an expression for the source.TakesWrites of the server, whatever the relay's own user may do.
	takesWrites string
	// stopsWriters is set if a read-only server refuses the writes of all users. Then only the lease has to ask.
	stopsWriters bool
	// unlessThere ends an insert that does nothing if its key exists.
	unlessThere string
	// deleteRows begins a deletion from the table o. byKey, behind a table, keeps a change away from the rows of open transactions.
	deleteRows, byKey string
	// covering returns a condition that finds the rows with some ascending numbers, and waits for no other row. It may cover more rows.
	covering func(numbers []int64) string
	// micros returns the expression for the microseconds of a time since 1970.
	micros  func(time string) string
	literal func(text string) string
	// findWriters returns a statement that lists the open transactions which have written to a table. Each row has a time before the
	// statement, and a name or null. If the statement gives no row, the next statement sees the rows of these transactions.
	findWriters func(table string) string
	// findCache gives the name of the sequence of the table %[1]s, if each connection takes several numbers at once. It may be empty.
	findCache string
}

var tableName = regexp.MustCompile(`^([\w-]{1,63}\.)?[\w-]{1,63}$`)

func (d *dialect) quoteTable(name string) (string, error) {
	if !tableName.MatchString(name) {
		return "", fmt.Errorf("%.80q is no name of a table: write %s, or SCHEMA.%[2]s", name, DefaultTable)
	}
	return d.quote + strings.ReplaceAll(name, ".", d.quote+"."+d.quote) + d.quote, nil
}

var dialects = map[string]*dialect{"postgres": &postgresSQL, "postgresql": &postgresSQL, "mysql": &mySQL, "mysql2": &mySQL, "mariadb": &mySQL}

// mysqlScheme matches the URLs of MySQL, also as Rails, Doctrine and SQLAlchemy write them.
var mysqlScheme = regexp.MustCompile(`^(mysql[2i]?|mariadb|trilogy|pdo-mysql)(\+\w+)?://`)

// SQL returns the statement that creates the table in a kind of database.
func SQL(kind, table string) (string, error) {
	d := dialects[kind]
	if d == nil {
		return "", fmt.Errorf("there is no outbox for %q: use postgres, mysql or mariadb", kind)
	}
	quoted, err := d.quoteTable(table)
	if err != nil {
		return "", err
	}
	const rights = "-- A service needs INSERT on this table. spex ingest needs SELECT, INSERT, UPDATE and DELETE.\n"
	return rights + fmt.Sprintf(d.create, quoted), nil
}

// A Table says where an outbox is.
type Table struct {
	*dialect
	name, quoted, database, variable string
	connect                          func(context.Context) (connection, error)
	// hasMoved reports whether new connections lead to another primary than one that is open. It is for source.WritesMaybe.
	hasMoved func(context.Context, connection) bool
}

var variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// NewTable returns the table at a place, which is TABLE or TABLE@VARIABLE. env gives the connection string in that variable, by default in
// URLVariable. No error quotes the string, also if it stands in the place.
func NewTable(place string, env func(variable string) string) (t Table, err error) {
	name, variable, found := strings.Cut(place, "@")
	if !found {
		variable = URLVariable
	}
	switch url := env(variable); {
	case !tableName.MatchString(name) || !variableName.MatchString(variable):
		err = fmt.Errorf("give the name of the table, such as %s or SCHEMA.%[1]s, and put the connection string into %s. "+
			"To read it from another environment variable, write %[1]s@VARIABLE, without a $", DefaultTable, URLVariable)
	case url == "":
		err = fmt.Errorf("the environment variable %s is empty: set it to postgres://USER:PASSWORD@HOST:5432/DATABASE or %s", variable, mysqlExample)
	case mysqlScheme.MatchString(url):
		t, err = mysqlTable(variable, url)
	default:
		t, err = postgresTable(variable, url)
	}
	if err != nil {
		return Table{}, err
	}
	t.name, t.variable = name, variable
	t.quoted, err = t.quoteTable(name)
	return t, err
}

// Name returns the name of the table in its database.
func (t Table) Name() string { return t.name }

// Variable returns the name of the environment variable with the connection string.
func (t Table) Variable() string { return t.variable }

// A connection runs each statement as a transaction that reads committed rows. Values come as text, and null as "".
type connection interface {
	run(ctx context.Context, statement string) ([][]string, error)
	close()
}

// A mistake is an error that only a person can resolve.
type mistake struct {
	error
	advice string
}

func (m mistake) Error() string { return m.error.Error() + ": " + m.advice }
func (m mistake) Unwrap() error { return m.error }

// advise lets the advice of a mistake name the table's own variable.
func (t Table) advise(err error) error {
	if m, ok := errors.AsType[mistake](err); ok && t.variable != URLVariable {
		return mistake{m.error, strings.ReplaceAll(m.advice, URLVariable, t.variable)}
	}
	return err
}

// The advice of mistakes.
const (
	correctURL       = "correct " + URLVariable
	correctParameter = "correct or remove this parameter in " + URLVariable
	createTable      = "create the table as 'spex outbox sql' prints it"
	grantRights      = "the relay needs SELECT, INSERT, UPDATE and DELETE on the table"
)

// checkRights tries each kind of statement, on no row.
func (s *session) checkRights(ctx context.Context) error {
	for _, statement := range []string{
		"select n, id, created_at, left(step, 1), refused from %[1]s where false",
		"insert into %[1]s (step) select step from %[1]s where false",
		"update %[1]s set refused = null where false",
		"delete from %[1]s where false",
	} {
		if _, err := s.run(ctx, statement, s.quoted); err != nil {
			return err
		}
	}
	return nil
}

// warnOfCache logs a warning if the numbers of rows need not follow the order of the inserts.
func (s *session) warnOfCache(ctx context.Context, log *slog.Logger) {
	if s.findCache == "" {
		return
	}
	sequences, _ := s.run(ctx, s.findCache, s.quoted) // the relay works without the catalog, and its other statements report an outage
	for _, sequence := range sequences {
		log.Warn("the sequence of the outbox has a cache, so steps come out of order and correct instances can seem to deviate",
			"remedy", "ALTER SEQUENCE "+sequence[0]+" CACHE 1")
	}
}

// numberOf returns 0 for null.
func numberOf(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// timeOf reads the result of dialect.micros. It returns the zero time for one that no step can have.
func timeOf(micros string) time.Time {
	n := numberOf(micros)
	if n <= 0 || n > math.MaxInt64/1000 {
		return time.Time{}
	}
	return time.UnixMicro(n)
}

// texts copies the values of a row out of the memory of a driver.
func texts[Bytes ~[]byte](values []Bytes) []string {
	row := make([]string, len(values))
	for i, value := range values {
		row[i] = string(value)
	}
	return row
}
