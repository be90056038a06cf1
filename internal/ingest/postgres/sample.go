package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

const (
	// sampleRows bounds the rows from which a sample starts, and maxPicked those that a pick finds for them.
	sampleRows, maxPicked = 2000, 100_000
	// samplePages is about how many pages the rows come from that are not the newest.
	samplePages = 200
	// smallPages is the size up to which a table is searched without an index.
	smallPages = 8192
	// maxValue bounds the characters of a value that is only read, and maxDocument those in a long pick.
	maxValue, maxDocument = 1000, 32_000

	codeCanceled, codeNoCharacter = "57014", "22P05"
)

// A sampler takes the rows of some picks in a transaction that has the savepoint unlocked. Its work does not grow with the tables.
type sampler struct {
	schema.Sample
	tx      *db
	speller *speller
	// places has the ctids of the rows by the OIDs of their parts.
	places map[uint32]map[string]bool
	// crowded is set if a pick found more than maxPicked rows.
	crowded bool
}

// takeSample starts from fewer rows if they have too many children.
func takeSample(ctx context.Context, tx *db, sp *speller, picks []schema.Pick) (*sampler, error) {
	for limit := sampleRows; ; limit /= 10 {
		s := &sampler{tx: tx, speller: sp, places: map[uint32]map[string]bool{}}
		s.Rows, s.Partial = map[*schema.Table][]schema.Row{}, map[*schema.Table]string{}
		for _, p := range picks {
			var followed []string
			for _, other := range picks {
				if other.From == p.Table {
					followed = append(followed, other.Targets...)
				}
				if other.Table == p.Table {
					followed, p.Read = append(followed, other.Columns...), slices.Concat(p.Read, other.Read)
				}
			}
			if err := s.pick(ctx, p, followed, limit); err != nil {
				return nil, fmt.Errorf("sample the rows of %s: %w", p.Table, err)
			}
		}
		if !s.crowded || limit < 100 {
			return s, nil
		}
	}
}

// pick takes the rows of a pick, or notes why it cannot. followed has the columns whose values must not be cut.
func (s *sampler) pick(ctx context.Context, p schema.Pick, followed []string, limit int) error {
	if err := s.tx.conn.Exec(ctx, "set local statement_timeout = '10s'").Close(); err != nil {
		return err
	}
	why, err := s.find(ctx, p, followed, limit)
	switch code := codeOf(err); {
	case code == codeNoRight:
		why = "the role may not read all of its rows"
	case code == codeCanceled && ctx.Err() == nil:
		why = "the search for its rows took more than 10 seconds"
	case code == codeNoCharacter:
		why = "a value has a character that the database cannot convert"
	case err != nil:
		return err
	case why == "" && s.Partial[p.From] != "":
		why = "the sample lacks rows of " + p.From.Name
	}
	if why != "" {
		s.Partial[p.Table] = why
	}
	return s.tx.conn.Exec(ctx, "rollback to unlocked").Close()
}

func (s *sampler) find(ctx context.Context, p schema.Pick, followed []string, limit int) (partial string, err error) {
	name := identifier(p.Table.Schema) + "." + identifier(p.Table.Name)
	size, err := queryRow[struct {
		Pages int64
		Plain bool
	}](ctx, s.tx, `select (select sum(pg_relation_size(relid)) from (select $1::regclass union select relid from pg_partition_tree($1::regclass)) r(relid))::int8
  / current_setting('block_size')::int as pages, relkind = 'r' as plain from pg_class where oid = $1::regclass`, name)
	if err != nil {
		return "", err
	}
	if size.Plain {
		name = "only " + name
	}
	var names, values []string
	for _, c := range p.Table.Columns {
		whole := slices.Contains(followed, c.Name) || slices.Contains(p.Table.Key, c.Name)
		length := maxValue
		if whole {
			length = 0
		} else if p.Long {
			length = maxDocument
		}
		if whole || slices.Contains(p.Read, c.Name) {
			names, values = append(names, c.Name), append(values, printedSQL(valueSQL(p.Table, c.Name), length))
		}
	}
	shape, err := s.shapeOf(ctx, p.Table, names)
	if err != nil {
		return "", err
	}
	rows := fmt.Sprintf("select t.tableoid::int8 as part, t.ctid::text as place, array[%s]::text[] as texts from %s t", strings.Join(values, ", "), name)
	var args []any
	isIndexed := func(c string) bool {
		return slices.Contains(p.Table.Indexed, c) || slices.Contains(p.Table.Paired, [2]string{p.Tag, c})
	}
	switch {
	case p.From == nil:
		rows = spread(rows, p.Table.PrimaryKey(), size.Pages, limit)
	case size.Pages > smallPages && !slices.ContainsFunc(p.Columns, isIndexed):
		return "it is large, and has no index on " + strings.Join(p.Columns, ", "), nil
	default:
		condition, keys := s.following(p, limit)
		if p.Tag != "" {
			condition += " and t." + identifier(p.Tag) + " = " + literal(p.Tagged)
		}
		rows, args = fmt.Sprintf("%s where %s limit %d", rows, condition, maxPicked+1), []any{keys}
	}
	found, err := query[struct {
		Part  uint32
		Place string
		Texts [][]byte
	}](ctx, s.tx, rows, args...)
	if len(found) > maxPicked {
		s.crowded = true
		return "it has too many rows for each of " + p.From.Name, nil
	}
	spelled := make([]value, len(names))
	for _, f := range found {
		if s.places[f.Part] == nil {
			s.places[f.Part] = map[string]bool{}
		} else if s.places[f.Part][f.Place] {
			continue
		}
		if err := s.speller.spellRow(ctx, shape, f.Texts, spelled); err != nil {
			return "", err
		}
		row := schema.Row{}
		for i, v := range spelled {
			if !v.null {
				row[names[i]] = plainText(shape.columns[i].typ, v)
			}
		}
		s.places[f.Part][f.Place], s.Rows[p.Table] = true, append(s.Rows[p.Table], row)
	}
	return "", err
}

// valueSQL selects a column of a table that is called t, or the text of a member.
func valueSQL(t *schema.Table, name string) string {
	column, keys := schema.Member(name)
	if len(keys) == 0 || t.Column(column) == nil {
		return "t." + identifier(name)
	}
	for i, key := range keys {
		keys[i] = literal(key)
	}
	return fmt.Sprintf("(t.%s #>> array[%s])", identifier(column), strings.Join(keys, ", "))
}

// printedSQL selects a column as the stream has it, in base64, and cut to a length unless that is 0. A cast to text would differ for
// several types.
func printedSQL(column string, length int) string {
	text := "format('%s', " + column + ")"
	if length > 0 {
		text = fmt.Sprintf("left(%s, %d)", text, length)
	}
	return fmt.Sprintf("case num_nulls(%s) when 0 then encode(convert_to(%s, getdatabaseencoding()), 'base64') end", column, text)
}

// shapeOf describes some columns of a table.
func (s *sampler) shapeOf(ctx context.Context, of *schema.Table, columns []string) (*shape, error) {
	citext, err := s.speller.citextTypes(ctx)
	if err != nil {
		return nil, err
	}
	t := &table{Schema: of.Schema, Name: of.Name}
	var values []string
	for _, name := range columns {
		values = append(values, valueSQL(of, name))
	}
	described, err := s.tx.conn.Prepare(ctx, "", "select "+strings.Join(values, ", ")+" from "+t.quoted()+" t", nil)
	if err != nil {
		return nil, err
	}
	shape := newShape("", t)
	shape.addFields(described.Fields, citext)
	return shape, nil
}

// spread selects the rows with the highest keys, which are mostly the newest, and as many from all over the table.
func spread(rows string, key []string, pages int64, limit int) string {
	others := fmt.Sprintf("%s tablesample system (%g) repeatable (1)", rows, min(100, 100*samplePages/float64(max(pages, 1))))
	newest := rows
	if len(key) > 0 {
		newest += " order by t." + strings.Join(quotedAll(key), " desc, t.") + " desc"
	}
	return fmt.Sprintf("with newest as (%s limit %d) table newest union all "+
		"(select * from (%s) o where (part, place) not in (select part, place from newest) order by md5(place) limit %[2]d)", newest, limit/2, others)
}

func quotedAll(names []string) (quoted []string) {
	for _, name := range names {
		quoted = append(quoted, identifier(name))
	}
	return quoted
}

// following returns the condition of a pick, and the value of its parameter.
func (s *sampler) following(p schema.Pick, limit int) (condition, keys string) {
	var left, right []string
	for i, name := range p.Columns {
		// The columns of a key that is known only by its name may differ in their types.
		to := p.Table.Column(name).Type
		if p.Table.Column(name).Kind == schema.Integer {
			to = "int8"
		}
		left, right = append(left, "t."+identifier(name)), append(right, fmt.Sprintf("(k ->> %d)::%s", i, to))
	}
	from := s.Rows[p.From]
	if p.Given != nil {
		from = p.Given[:min(len(p.Given), limit)]
	}
	all := [][]string{}
	for _, row := range from {
		var key []string
		for _, target := range p.Targets {
			if value, ok := row[target]; ok {
				key = append(key, value)
			}
		}
		if len(key) == len(p.Targets) {
			all = append(all, key)
		}
	}
	text, _ := json.Marshal(all) // texts have no error
	return fmt.Sprintf("(%s) in (select %s from jsonb_array_elements($1::jsonb) k)", strings.Join(left, ", "), strings.Join(right, ", ")), string(text)
}

// limitToSample has the snapshot read only the rows of a sample, if the options ask for one.
func (s *snapshot) limitToSample(ctx context.Context) (err error) {
	if s.Sampling == nil {
		return nil
	}
	if s.sample, err = takeSample(ctx, s.tx, s.newSpeller(), s.Sampling.Picks); err == nil {
		s.Sampling.Taken(s.sample.Sample)
	}
	return err
}

// among returns the condition for the rows of a range of pages. With a sample, a part counts as one page.
func (s *snapshot) among(p part, page, end uint32) string {
	if s.sample == nil {
		return fmt.Sprintf("ctid >= '(%d,0)' and ctid < '(%d,0)'", page, end)
	}
	var places []string
	for place := range s.sample.places[p.OID] {
		places = append(places, `"`+place+`"`)
	}
	return "ctid = any (" + literal("{"+strings.Join(places, ",")+"}") + "::tid[])"
}
