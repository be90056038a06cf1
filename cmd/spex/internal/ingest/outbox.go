package ingest

import (
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/outbox"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/safetext"
)

// outboxOptions choose an outbox in the place of a mapping.
type outboxOptions struct {
	// Table is empty without an outbox.
	Table string

	name  string
	specs []string
}

func (o *outboxOptions) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.Table, "outbox", "", "in the place of MAPPING: deliver and delete the steps in this `table` of the database at "+outbox.URLVariable)
	f.StringVar(&o.name, "outbox-name", "", "`name` that tells this outbox from others (default: that of the database)")
	f.StringSliceVar(&o.specs, "outbox-specs", nil, "`names` of the specifications whose deadlines and gates wait for the outbox (default: all of the namespace)")
}

// checkArguments wants either an outbox or a mapping.
func (o *outboxOptions) checkArguments(cmd *cobra.Command, args []string) error {
	switch {
	case o.Table != "" && len(args) > 0:
		return cli.Usagef("an outbox needs no mapping: leave out %q, or --outbox", args[0])
	case o.Table != "":
		return nil
	case o.name != "" || len(o.specs) > 0:
		return cli.Usagef("--outbox-name and --outbox-specs need --outbox")
	}
	return cli.ExactArgs("MAPPING")(cmd, args)
}

// Mapping returns the mapping that stands for the outbox.
func (o *outboxOptions) Mapping(a *cli.App) (*mapping.Mapping, error) {
	table, err := outbox.NewTable(o.Table, a.Env)
	if err != nil {
		return nil, cli.Usagef("--outbox: %v", err)
	}
	specs := slices.Compact(slices.Sorted(slices.Values(o.specs)))
	m := mapping.OfOutbox(outbox.Config{Table: table, Name: o.name, Namespace: a.Namespace(), Specs: specs})
	if err := spec.CheckSource("--outbox-name", m.Name); err != nil {
		return nil, cli.Usagef("%v", err)
	}
	return m, nil
}

// NewOutboxCommand returns the command spex outbox.
func NewOutboxCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "outbox COMMAND",
		Short: "Report steps in your own transactions, so that no crash loses one",
		Long: `A service inserts each step into a table, in the transaction that takes the step.
'spex ingest --outbox TABLE' delivers the rows to Spex, and deletes them.
docs/outbox.md shows how.

The relay reads DATABASE_URL, and opens up to three connections. The URL may begin as your
framework writes it, such as postgresql+psycopg:// or mysql2://. To read the URL from another
environment variable, write the table as TABLE@VARIABLE, such as spex_outbox@BILLING_URL.

PostgreSQL takes its usual parameters, such as sslmode=verify-full. Parameters that tune a
framework's pool are ignored. PgBouncer may pool sessions or transactions. For a table outside
the search path, write --outbox SCHEMA.TABLE.

MySQL and MariaDB take these parameters:

  ssl-mode           DISABLED, PREFERRED (default), REQUIRED, VERIFY_CA or VERIFY_IDENTITY.
                     Only the last two check the certificate, and only the last its name
  ssl-ca             file with the certificate authority; makes VERIFY_IDENTITY the default
  ssl-cert, ssl-key  files with the relay's certificate and key
  socket             path of a Unix socket`,
	}, newOutboxSQLCommand(a), newOutboxRefusedCommand(a), newOutboxLostCommand(a))
}

// outboxSQLJSON has the SQL for an outbox.
type outboxSQLJSON struct {
	SQL string `json:"sql"` // the statement that creates the table
}

func newOutboxSQLCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sql KIND",
		Short: "Print the SQL that creates the table",
		Long: `Print the SQL that creates the table of an outbox. KIND is postgres, mysql or mariadb.

  step        the JSON of a step, in UTF-8 and at most 1 MiB. Set only this column
  n           the order of the rows. The rows below 0 belong to the relay
  id          with created_at, the default request id
  created_at  the default event time
  refused     null, or why Spex has refused the row

The column n must grow in the order of the inserts. So write to one primary, and give the
sequence no cache. MySQL's binary log must have the format ROW or MIXED.

On PostgreSQL, the SQL also grants USAGE on the sequence, and sets vacuum_truncate = false.
Repeat both if you make a production database from the schema.rb of Rails.

To move an outbox to another namespace, stop its relays, and delete the row with n = -1.`,
		Example:   "  spex outbox sql postgres",
		Args:      cli.ExactArgs("KIND"),
		ValidArgs: []string{"postgres", "mysql", "mariadb"},
	}
	table := cmd.Flags().String("table", outbox.DefaultTable, "`name` of the table")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		text, err := outbox.SQL(args[0], *table)
		if err != nil {
			return cli.Usagef("%v", err)
		}
		return a.Emit(outboxSQLJSON{text}, func(w io.Writer, _ cli.Painter) { cli.Printf(w, "%s", cli.Painted(text)) })
	}
	return cmd
}

// outboxRefusedJSON lists the refused rows of an outbox.
type outboxRefusedJSON struct {
	Rows  []outboxRowJSON `json:"rows"`  // the oldest rows
	Total int64           `json:"total"` // the number of all
}

// outboxRowJSON is a refused row.
type outboxRowJSON struct {
	N       int64     `json:"n"`          // its key
	Created time.Time `json:"created_at"` // when it was inserted
	Step    string    `json:"step"`       // its first 2,048 characters
	Reason  string    `json:"reason"`     // why it was not delivered
}

func newOutboxRefusedCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "refused",
		Short: "List the refused rows, with their reasons",
		Long: `List the rows of an outbox that are malformed, or that Spex has refused. The database is
that of DATABASE_URL. To send a row again, correct it, and set its column refused to NULL.`,
		Example: "  spex outbox refused",
		Args:    cobra.NoArgs,
	}
	name := cmd.Flags().String("table", outbox.DefaultTable, "`name` of the table")
	limit := cmd.Flags().Int("limit", 100, "the most `rows` to list")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *limit < 1 {
			return cli.Usagef("--limit must be at least 1")
		}
		table, err := outbox.NewTable(*name, a.Env)
		if err != nil {
			return cli.Usagef("%v", err)
		}
		rows, total, err := table.Refused(cmd.Context(), *limit)
		if err != nil {
			return err
		}
		list := outboxRefusedJSON{[]outboxRowJSON{}, total}
		for _, row := range rows {
			list.Rows = append(list.Rows, outboxRowJSON(row))
		}
		return a.Emit(list, func(w io.Writer, _ cli.Painter) { list.draw(w, table.Name()) })
	}
	return cmd
}

func (list outboxRefusedJSON) draw(w io.Writer, table string) {
	if list.Total == 0 {
		cli.Println(w, "No row is refused.")
		return
	}
	for _, row := range list.Rows {
		cli.Printf(w, "n=%d  %s  %s\n", row.N, cli.ShowTime(row.Created), safetext.Visible(row.Step))
		cli.Printf(w, "  %s\n", safetext.Visible(row.Reason))
	}
	cli.Printf(w, "\n%d of %s refused. Once the cause is gone, send them again:\n", len(list.Rows), cli.Plural(list.Total, "row"))
	cli.Printf(w, "  UPDATE %s SET refused = NULL WHERE refused IS NOT NULL;\n", table)
}
