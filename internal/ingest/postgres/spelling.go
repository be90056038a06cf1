package postgres

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spexio/spex/internal/ingest/source"
)

// The settings of Config.Values.
const valuesCanonical, valuesPrinted = "canonical", "printed"

// A speller turns what the server prints into the values of records. Samples, snapshots and the stream each have one, and so agree.
// It is for one goroutine.
type speller struct {
	*alphabet
	// canonical gives one text to values of char(n) and citext that the database finds equal, and makes money a number.
	// Arrays, and texts with a case-insensitive collation, stay as they are printed. A text with capitals matches no canonical citext.
	canonical bool
	warn      func(text string)
	// scale is the number of decimals of money, or nil before the first amount.
	scale *int
}

func (s *session) newSpeller() *speller {
	canonical := s.ReadOnly || s.keeper != nil && s.keeper.get().Canonical
	if s.Values != "" {
		canonical = s.Values == valuesCanonical
	}
	return &speller{alphabet: s.db.alphabet(), canonical: canonical, warn: s.warnOnce}
}

// changes reports whether spell may change a value of a type.
func (sp *speller) changes(typ uint32) bool {
	hasSpellings := typ == typeChar || typ == typeCitext || typ == typeMoney
	return sp.canonical && hasSpellings || sp.foreign()
}

// spell takes a value that is not null, in the encoding of the database. It does not change text.
func (sp *speller) spell(ctx context.Context, table string, c column, text []byte) (_ []byte, err error) {
	switch {
	case !sp.canonical:
	case c.typ == typeMoney:
		return sp.amount(ctx, text)
	case c.typ == typeChar:
		text = bytes.TrimRight(text, " ")
	case c.typ == typeCitext:
		if text, err = sp.toLower(ctx, text); err != nil {
			return nil, err
		}
	}
	text, escaped, err := sp.toUTF8(ctx, text)
	if escaped {
		sp.warn(fmt.Sprintf(`column %s of %s has a character of %s that Unicode lacks: records have its bytes instead, as in \x81`, c.name, table, sp.encoding))
		if c.typ == typeJSON || c.typ == typeJSONB {
			text = []byte(escapeInJSON.Replace(string(text)))
		}
	}
	return text, err
}

// escapeInJSON keeps a document valid whose strings have got a \x.
var escapeInJSON = strings.NewReplacer(`\\`, `\\`, `\x`, `\\x`)

func (sp *speller) amount(ctx context.Context, money []byte) ([]byte, error) {
	if sp.scale == nil {
		found, err := queryRow[struct{ Scale int }](ctx, sp.db, "select scale(0::money::numeric)")
		if err != nil {
			return nil, fmt.Errorf("look up the decimals of money: %w", err)
		}
		sp.scale = &found.Scale
	}
	return numberOfMoney(money, *sp.scale), nil
}

// numberOfMoney reads the notation of any lc_monetary. The server always prints all decimals.
func numberOfMoney(money []byte, scale int) (number []byte) {
	digits := slices.DeleteFunc(slices.Clone(money), func(c byte) bool { return c < '0' || c > '9' })
	if bytes.ContainsAny(money, "-(\u2212") {
		number = []byte("-")
	}
	point := len(digits) - scale
	if scale == 0 || point < 1 {
		return append(number, digits...)
	}
	return slices.Concat(number, digits[:point], []byte("."), digits[point:])
}

// citextTypes returns the OIDs that stand for typeCitext in the description of a result.
func (sp *speller) citextTypes(ctx context.Context) ([]uint32, error) {
	found, err := queryRow[struct{ OIDs []uint32 }](ctx, sp.db, "select array(select oid::int8 from pg_type where typname = 'citext') as oids")
	return found.OIDs, err
}

// baseTypeSQL is the type beneath all domains of the column with atttypid.
const baseTypeSQL = `(with recursive chain(oid, base) as (select oid, typbasetype from pg_type where oid = atttypid
  union all select y.oid, y.typbasetype from pg_type y join chain on y.oid = chain.base) select oid from chain where base = 0)`

const hintPrinted = "To keep that, set 'values: printed' under postgres, or give --values printed"

// chooseValues sets m.Canonical. Releases up to feature level 9 sent values as the server prints them. The ids and states of their
// instances have those texts, and their mappings may compare with them. So only a mapping without a past gets canonical values unasked.
func (s *session) chooseValues(ctx context.Context, m *memo) (err error) {
	isNew := m.Run == ""
	if isNew && s.Values == "" {
		if m.Canonical, err = s.beginsCanonical(ctx); err != nil {
			return ofSink(ctx, err)
		}
		if m.Canonical {
			return s.explainCanonical(ctx)
		}
	}
	was := m.Canonical
	if s.Values != "" {
		m.Canonical = s.Values == valuesCanonical
	}
	switched, outdated := !isNew && m.Canonical != was, s.Values == "" && !m.Canonical
	if !switched && !outdated {
		return nil
	}
	spelled, err := s.spelledColumns(ctx)
	if err != nil || len(spelled) == 0 {
		return err
	}
	columns := listSpelled(spelled)
	if outdated {
		s.warnOnce("this mapping began with printed values, so it reads " + columns + " as PostgreSQL prints them: char(n) with blanks, " +
			"citext with capitals, money as text. " + hintPrinted + ". Otherwise set 'values: canonical', and run 'spex ingest drop-slot'")
		return nil
	}
	slots, err := s.slots(ctx, s.db)
	if err != nil || len(slots) == 0 {
		return err
	}
	return fatal{fmt.Errorf("'values: %s' changes the texts of %s, which instances may have as ids or states: "+
		"take it back, or run 'spex ingest drop-slot', so that all rows are read again", s.Values, columns)}
}

// explainCanonical tells how a new mapping reads its values, and warns if it expects printed ones. It switches nothing: the same
// column may give ids that rely on canonical values.
func (s *session) explainCanonical(ctx context.Context) error {
	columns, err := s.spelledColumns(ctx)
	if err != nil || len(columns) == 0 {
		return err
	}
	text := "this mapping reads " + listSpelled(columns) + " as PostgreSQL compares them: char(n) without blanks, citext in lower case, money as a number. " +
		"If it was written for printed values, run 'spex ingest drop-slot', and give --values printed"
	expectsPrinted := func(c spelledColumn) bool { return s.Expected != nil && c.needsPrinted(s.Expected(c.table, c.name)) }
	if slices.ContainsFunc(columns, expectsPrinted) {
		s.warnOnce("a comparison or a state can never match, since " + text)
	} else {
		s.Log.Info(text)
	}
	return nil
}

// A spelledColumn has values that depend on Config.Values.
type spelledColumn struct {
	table, name, typ string
	// width is the n of char(n).
	width int
}

// needsPrinted reports whether a column can meet an expectation only with printed values.
func (c spelledColumn) needsPrinted(e source.Expectation) bool {
	hasText := strings.Join(e.Texts, "") != "" // a test for the empty text works with both
	switch c.typ {
	case "money":
		return e.IsText || hasText
	case "citext":
		hasLower := slices.ContainsFunc(e.Texts, func(text string) bool { return text != "" && text == strings.ToLower(text) })
		return !hasLower && hasText
	}
	padded := slices.ContainsFunc(e.Texts, func(text string) bool { return strings.HasSuffix(text, " ") })
	short := slices.ContainsFunc(e.Texts, func(text string) bool { return utf8.RuneCountInString(text) < c.width })
	return padded && !short
}

func listSpelled(columns []spelledColumn) string {
	var names []string
	for _, c := range columns {
		names = append(names, c.table+"."+c.name)
	}
	return strings.Join(names, ", ")
}

// beginsCanonical is for a database without a memo. It may be a restored dump of one that has a memo.
func (s *session) beginsCanonical(ctx context.Context) (bool, error) {
	others, err := s.Memory.Recall(ctx)
	if err != nil {
		return false, err
	}
	if len(others) > 0 {
		var other memo
		err := json.Unmarshal(others[0].Content, &other)
		return other.Canonical, err
	}
	inventory, ok := s.sink.(source.Inventory)
	if !ok {
		return true, nil
	}
	known, err := inventory.Known(ctx)
	return !known, err
}

// spelledColumns lists the columns that the mapping reads, and whose values depend on Config.Values.
func (s *session) spelledColumns(ctx context.Context) (spelled []spelledColumn, _ error) {
	type row struct {
		Name, Type string
		Width      int
	}
	for _, t := range s.tables {
		columns, err := query[row](ctx, s.db, `select attname as name, b.typname as type, atttypmod - 4 as width
from pg_attribute join pg_type b on b.oid = `+baseTypeSQL+`
where attrelid = $1::oid and b.typname in ('bpchar', 'citext', 'money') order by attnum`, t.OID)
		if err != nil {
			return nil, fmt.Errorf("look up the types of %s: %w", t, err)
		}
		for _, c := range columns {
			if s.readsColumn(t, c.Name) {
				spelled = append(spelled, spelledColumn{t.Name, c.Name, c.Type, c.Width})
			}
		}
	}
	return spelled, nil
}
