package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/text/wording"
)

// A Survey reads the catalog and samples of a database, which need not be ready for replication.
type Survey struct {
	reader *reader
	db     *db
	// rows is the connection for samples. It is nil until the first.
	rows *db
}

// NewSurvey connects to the database whose connection string is in an environment variable.
func NewSurvey(ctx context.Context, urlEnv string, getenv func(string) string) (*Survey, error) {
	s, err := newReader(Config{URLEnv: urlEnv, Tables: []string{""}}, "survey", getenv)
	if err != nil {
		return nil, err
	}
	conn, err := s.connect(ctx, false)
	if err != nil {
		return nil, err
	}
	return &Survey{reader: s, db: &db{conn: conn}}, nil
}

// Close ends the connections.
func (s *Survey) Close() {
	hangUp(s.db.conn)
	if s.rows != nil {
		hangUp(s.rows.conn)
	}
}

const namesSQL = `
select n.nspname as schema, c.relname as name, pg_table_is_visible(c.oid) as visible, c.relkind in ('r', 'p') and not c.relispartition as plain
from pg_class c join pg_namespace n on n.oid = c.relnamespace
where c.relkind in ('r', 'p', 'v', 'm', 'f') and n.nspname <> 'information_schema' and n.nspname !~ '^pg_' order by 3 desc, 1, 2`

// columnsOfSQL takes the table and the numbers of some of its columns.
const columnsOfSQL = `array(select attname from unnest(%s) with ordinality u(num, place) join pg_attribute on attrelid = %s and attnum = num order by place)`

// describeSQL takes a schema, and also describes those that foreign keys connect with it.
var describeSQL = `
select n.nspname as schema, c.relname as name,
  array(select json_build_object('name', attname, 'type', format_type(b.oid, -1), 'notnull', attnotnull, 'generated', attgenerated <> '',
      'unsent', attgenerated = 'v' or attgenerated = 's' and current_setting('server_version_num')::int < 180000,
      'default', (select pg_get_expr(adbin, 0) from pg_attrdef where adrelid = c.oid and adnum = attnum and attgenerated = ''),
      'labels', array(select enumlabel from pg_enum where enumtypid = b.oid order by enumsortorder),
      'kind', case when b.typcategory in ('S', 'E') then 'text' when b.typname in ('int2', 'int4', 'int8') then 'integer'
        when b.typname in ('numeric', 'float4', 'float8', 'money') then 'decimal' when b.typname in ('json', 'jsonb') then 'json'
        when b.typname in ('bool', 'uuid') then b.typname::text when b.typname = 'timestamptz' then 'time' when b.typname = 'timestamp' then 'localtime' end)
    from pg_attribute join pg_type b on b.oid = ` + baseTypeSQL + `
    where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum) as columns,
  (select ` + fmt.Sprintf(columnsOfSQL, "conkey", "c.oid") + ` from pg_constraint where conrelid = c.oid and contype = 'p') as key,
  array(select json_build_object('columns', ` + fmt.Sprintf(columnsOfSQL, "conkey", "c.oid") + `, 'to', m.nspname || '.' || d.relname,
      'targets', ` + fmt.Sprintf(columnsOfSQL, "confkey", "d.oid") + `)
    from pg_constraint join pg_class d on d.oid = confrelid join pg_namespace m on m.oid = d.relnamespace
    where conrelid = c.oid and contype = 'f' and not d.relispartition order by conkey, conname) as foreignkeys,
  array(select attname from pg_index join pg_attribute on attrelid = indrelid and attnum = indkey[0]
    where indrelid = c.oid and indisvalid and indpred is null) as indexed,
  array(select attname from pg_index join pg_attribute on attrelid = indrelid and attnum = indkey[0]
    where indrelid = c.oid and indisvalid and indpred is null and indisunique and indnkeyatts = 1) as "unique",
  array(select json_build_array(a.attname, b.attname) from pg_index join pg_attribute a on a.attrelid = indrelid and a.attnum = indkey[0]
    join pg_attribute b on b.attrelid = indrelid and b.attnum = indkey[1] where indrelid = c.oid and indisvalid and indpred is null) as paired
from pg_class c join pg_namespace n on n.oid = c.relnamespace
where c.relkind in ('r', 'p') and not c.relispartition and (n.nspname = $1 or n.oid in (
  select unnest(array[a.relnamespace, b.relnamespace]) from pg_constraint join pg_class a on a.oid = conrelid join pg_class b on b.oid = confrelid
  where (select oid from pg_namespace where nspname = $1) in (a.relnamespace, b.relnamespace)))
order by 1, 2`

// Tables describes the table with a name, with or without its schema, and the tables around it, among which it is.
func (s *Survey) Tables(ctx context.Context, name string) (named *schema.Table, all []*schema.Table, err error) {
	type entry struct {
		Schema, Name   string
		Visible, Plain bool
	}
	entries, err := query[entry](ctx, s.db, namesSQL)
	if err != nil {
		return nil, nil, fmt.Errorf("list the tables: %w", err)
	}
	var found []entry
	var known, alike []string
	name = strings.ReplaceAll(name, `"`, "")
	for _, e := range entries {
		if full := e.Schema + "." + e.Name; full == name || e.Name == name {
			found, alike = append(found, e), append(alike, full)
		} else if e.Plain && strings.Contains(name, ".") {
			known = append(known, full)
		} else if e.Plain {
			known = append(known, e.Name)
		}
	}
	switch {
	case len(found) == 0:
		return nil, nil, fmt.Errorf("the database in %s has no table %q: %s", s.reader.URLEnv, name, tableHint(name, known))
	case len(found) > 1 && !found[0].Visible:
		return nil, nil, fmt.Errorf("several schemas have a table %q: name %s", name, wording.List(alike[:min(len(alike), 10)], "or"))
	case !found[0].Plain:
		return nil, nil, fmt.Errorf("%s is a view, a partition or a foreign table: name the table behind or above it", alike[0])
	}
	if all, err = query[*schema.Table](ctx, s.db, describeSQL, found[0].Schema); err != nil {
		return nil, nil, fmt.Errorf("describe the tables: %w", err)
	}
	for _, t := range all {
		if t.String() == alike[0] {
			return t, all, nil
		}
	}
	return nil, nil, fmt.Errorf("%s was dropped meanwhile", alike[0])
}

func tableHint(name string, known []string) string {
	for _, other := range known {
		if strings.EqualFold(name, other) {
			return fmt.Sprintf("did you mean %q?", other)
		}
	}
	if hint := wording.DidYouMean(name, known); hint != "" {
		return hint
	} else if len(known) == 0 {
		return "it has no tables at all, so check the name of the database"
	} else if len(known) > 20 {
		known = append(known[:20], "others")
	}
	return "it has " + wording.List(known, "and")
}

// beginReadingSQL begins a transaction in which rows are read.
const beginReadingSQL = "begin isolation level repeatable read, read only; set local enable_seqscan = off; " +
	"set local max_parallel_workers_per_gather = 0; set local row_security = off; savepoint unlocked"

// Sample takes a sample in one transaction.
func (s *Survey) Sample(ctx context.Context, picks []schema.Pick) (schema.Sample, error) {
	if s.rows == nil {
		conn, err := s.reader.connect(ctx, false)
		if err != nil {
			return schema.Sample{}, err
		}
		s.rows = &db{conn: conn}
	}
	conn := s.rows.conn
	if err := conn.Exec(ctx, beginReadingSQL).Close(); err != nil {
		return schema.Sample{}, fmt.Errorf("begin a sample: %w", err)
	}
	// The connection of the survey is idle meanwhile, for longer than the server may allow.
	if err := s.db.conn.Exec(ctx, "set idle_session_timeout = 0").Close(); err != nil {
		return schema.Sample{}, fmt.Errorf("begin a sample: %w", err)
	}
	sp := &speller{alphabet: s.db.alphabet(), canonical: true, warn: func(string) {}}
	taken, err := takeSample(ctx, s.rows, sp, picks)
	if err != nil {
		return schema.Sample{}, err
	}
	return taken.Sample, conn.Exec(ctx, "rollback").Close()
}
