//go:build e2e && linux

package postgres

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/ingest/source"
)

// sampled returns the first row of a sample of t, and the table's description.
func (f *fixture) sampled() (schema.Row, *schema.Table) {
	f.Helper()
	survey, err := NewSurvey(f.Context(), "", func(string) string { return f.url })
	must(f.T, err)
	defer survey.Close()
	table, _, err := survey.Tables(f.Context(), "t")
	must(f.T, err)
	pick := schema.Pick{Table: table}
	for _, c := range table.Columns {
		pick.Read = append(pick.Read, c.Name)
	}
	sample, err := survey.Sample(f.Context(), []schema.Pick{pick})
	must(f.T, err)
	return sample.Rows[table][0], table
}

// agreedRow reads the one row of t in all three ways, and returns its values as JSON.
func (f *fixture) agreedRow() map[string]json.RawMessage {
	f.Helper()
	sample, _ := f.sampled()
	r := f.start()
	defer r.stop()
	f.settle()
	f.sql("update t set id = id")
	f.settle()
	var snapshot, change struct{ After map[string]json.RawMessage }
	must(f.T, json.Unmarshal([]byte(f.taken()[0].JSON), &snapshot))
	must(f.T, json.Unmarshal([]byte(f.taken()[1].JSON), &change))
	if len(sample) != len(snapshot.After) || len(sample) != len(change.After) {
		f.Errorf("the sample has %d values, the snapshot %d, the change %d", len(sample), len(snapshot.After), len(change.After))
	}
	for name, value := range snapshot.After {
		text := string(value)
		if value[0] == '"' {
			must(f.T, json.Unmarshal(value, &text))
		}
		if sample[name] != text || !bytes.Equal(value, change.After[name]) {
			f.Errorf("%s is %q in the sample, %s in the snapshot, and %s in the stream", name, sample[name], value, change.After[name])
		}
	}
	return snapshot.After
}

func (f *fixture) recreate(options string) {
	f.Helper()
	for _, sql := range []string{"drop database " + f.name + " with (force)", "create database " + f.name + " template template0 " + options} {
		_, err := f.server.Exec("postgres", sql)
		must(f.T, err)
	}
}

func TestSampleSnapshotAndStreamAgreeOnEveryType(t *testing.T) {
	// Each type of the catalog gets the first of these texts that it accepts: plain, in an array, and beneath two domains.
	f := newFixture(t, shared, `create extension citext; create table t (id int primary key); insert into t values (1);
do $$ declare y record; candidate text; value text; begin
  for y in select typname, format_type(oid, -1) as name from pg_type where typtype in ('b', 'r', 'm') and typarray <> 0 and typname <> 'gtsvector' loop
    value := null;
    foreach candidate in array array['Paid  ', '2026-03-01 12:00:00.5+02', '-1234.5', '1', '(1,2)', '((1,2),(3,4))', '<(1,2),3>', '10.0.0.1', '08:00:2b:01:02:03',
        '[1,5)', '{[1,5)}', '[2026-03-01,2026-04-01)', '{[2026-03-01,2026-04-01)}', '0/1', '1:2:', 'postgres=r/postgres', 't', md5('')] loop
      begin
        execute format('select %L::text::%s', candidate, y.name);
        value := format('%L::text::%s', candidate, y.name);
        exit;
      exception when others then end;
    end loop;
    assert value is not null, y.name;
    execute format('create domain inner_%1$s as %2$s; create domain outer_%1$s as inner_%1$s; alter table t add %1$I %2$s default %3$s,
      add domain_%1$s outer_%1$s default %3$s, add array_%1$s %2$s[] default array[%3$s]', y.typname, y.name, value);
  end loop;
end $$;
alter table t add blank char(3) default '', add state char(9) default ' a b';`+published)
	row := f.agreedRow()
	if len(row) < 3*70 {
		t.Errorf("only %d columns", len(row))
	}
	for name, value := range row {
		if base, ok := strings.CutPrefix(name, "domain_"); ok && !bytes.Equal(value, row[base]) {
			t.Errorf("%s is %s, and its base type %s", name, value, row[base])
		}
	}
	for name, want := range map[string]string{"bpchar": `"Paid"`, "text": `"Paid  "`, "citext": `"paid  "`, "money": "-1234.50", "blank": `""`, "state": `" a b"`} {
		if string(row[name]) != want {
			t.Errorf("%s is %s, want %s", name, row[name], want)
		}
	}
	_, table := f.sampled()
	for name, want := range map[string]schema.Kind{"money": schema.Decimal, "domain_money": schema.Decimal, "domain_int8": schema.Integer, "domain_citext": schema.Text} {
		if got := table.Column(name).Kind; got != want {
			t.Errorf("%s is of the kind %q, want %q", name, got, want)
		}
	}
}

func TestCitextFollowsTheLocale(t *testing.T) {
	for locale, want := range map[string]string{"C": `"ÉtÉ"`, "C.utf8": `"été"`} {
		f := newFixture(t, shared, "")
		f.recreate("encoding 'UTF8' locale " + literal(locale))
		f.sql("create extension citext; create table t (id citext primary key); insert into t values ('ÉTÉ');" + published)
		if got := string(f.agreedRow()["id"]); got != want {
			t.Errorf("%s: got %s, want %s", locale, got, want)
		}
	}
}

func TestCharactersThatUnicodeLacks(t *testing.T) {
	for _, c := range []struct{ encoding, name, bytes, want string }{
		{"WIN1252", "é", `\x80\x81`, `€\\x81`},
		{"EUC_JP", "あ", `\x8e\xb1\xa9\xa1\xa4\xa2`, `ｱ\\xa9a1あ`},
		{"MULE_INTERNAL", "n", `\x81\xe9\x92\xa4\xa2\x85\xa1`, `éあ\\x85a1`},
	} {
		t.Run(c.encoding, func(t *testing.T) {
			f := newFixture(t, shared, "")
			f.recreate("locale 'C' encoding " + literal(c.encoding))
			f.config.Publication = c.name
			name := fmt.Sprintf(`U&"\%04x"`, []rune(c.name)[0])
			f.sql(fmt.Sprintf(`create table t (id int primary key, %s text, doc json); insert into t values (1, E'%s', E'["%[2]s"]');
				create publication %[1]s for table t`, name, c.bytes))
			row := f.agreedRow()
			f.wantText(fmt.Sprintf("%s %s", row[c.name], row["doc"]), fmt.Sprintf(`"%s" ["%[1]s"]`, c.want))
			f.wantText(f.logged(), "column "+c.name+" of t has a character of "+c.encoding)
		})
	}
}

// Splitting a text into characters is the one thing that an alphabet does not leave to the server.
func TestWidthsOfEveryServerEncoding(t *testing.T) {
	f := newFixture(t, shared, `create function encoded(c text, e name) returns bytea language plpgsql
		as 'begin return convert_to(c, e); exception when others then return null; end'`)
	rows := f.sql(`select e, encode(b, 'hex') from generate_series(1, pg_char_to_encoding('KOI8U')) n, pg_encoding_to_char(n) e,
		string_to_table('éłЖαאعก€ｱあ中乂丂한𠀋', null) c, encoded(c, e) b where b is not null`)
	encodings := map[string]bool{}
	for line := range strings.Lines(rows) {
		var a alphabet
		var character []byte
		_, err := fmt.Sscanf(line, "%s %x", &a.encoding, &character)
		must(t, err)
		encodings[a.encoding] = true
		if got := a.width(append(character, "rest"...)); got != len(character) {
			t.Errorf("%x in %s has the width %d", character, a.encoding, got)
		}
	}
	if len(encodings) != 33 { // all but SQL_ASCII and MULE_INTERNAL
		t.Errorf("only %v", encodings)
	}
}

func TestAMappingKeepsTheValuesWithWhichItBegan(t *testing.T) {
	for _, c := range []struct{ typ, printed, canonical string }{{"char(3)", "A  ", "A"}, {"citext", "A", "a"}} {
		for _, hadMemo := range []bool{false, true} {
			f := newFixture(t, shared, "create extension citext; create table t (id "+c.typ+" primary key, state text); insert into t values ('A', 'a');"+published)
			// Both leave what an earlier release left.
			if f.forgetful = !hadMemo; hadMemo {
				f.config.Values = valuesPrinted
			}
			r := f.start()
			f.settle()
			r.stop()
			f.forgetful, f.config.Values = false, ""
			f.sql("update t set state = 'b'")
			r = f.start()
			f.wantHistories(fmt.Sprintf("map[%q:~a b]", c.printed))
			f.wantText(f.logged(), "reads t.id as PostgreSQL prints")
			r.stop()

			f.config.Values = valuesCanonical
			f.wantText(f.failure(f.start()), "changes the texts of t.id", "drop-slot")
			_, err := DropSlot(t.Context(), f.config, f.name, func(string) string { return f.url })
			must(t, err)
			r = f.start()
			f.settle()
			r.stop()
			f.config.Values = ""
			f.sql("update t set state = 'c'")
			r = f.start()
			f.wantHistories(fmt.Sprintf("map[%q:~b c]", c.canonical))
			r.stop()
		}
	}
}

func TestANewMappingIsWarnedIfItExpectsPrintedValues(t *testing.T) {
	for _, c := range []struct {
		typ, value string
		expects    source.Expectation
		want       string
		warns      bool
	}{
		{"citext", "A", source.Expectation{Texts: []string{"A", "B"}}, "a", true},
		{"citext", "A", source.Expectation{Texts: []string{"a", "Deleted"}}, "a", false},
		{"char(2)", "A", source.Expectation{Texts: []string{"A ", "BB"}}, "A", true},
		{"char(2)", "A", source.Expectation{Texts: []string{"A ", "A"}}, "A", false},
		{"money", "1.25", source.Expectation{IsText: true}, "1.25", true},
		{"money", "1.25", source.Expectation{Texts: []string{""}}, "1.25", false},
	} {
		f := newFixture(t, shared, "create extension citext; create table t (id int primary key, state "+c.typ+"); insert into t values (1, '"+c.value+"');"+published)
		f.expected = func(table, column string) source.Expectation {
			return map[string]source.Expectation{"t.state": c.expects}[table+"."+column]
		}
		r := f.start()
		f.wantHistories("map[1:~" + c.want + "]")
		f.wantText(f.logged(), "reads t.state as PostgreSQL", "--values printed")
		if warns := strings.Contains(f.logged(), "can never match"); warns != c.warns {
			t.Errorf("%s with %+v: a warning is %t", c.typ, c.expects, warns)
		}
		r.stop()
	}
}

func TestATextThatBecomesCitextTakesNoStep(t *testing.T) {
	f := newFixture(t, shared, "create extension citext;"+plainTable+"insert into t values (1, 'A');"+published)
	r := f.start()
	f.settle()
	r.stop()
	f.sql("alter table t alter state type citext")
	f.start()
	f.settle()
	f.sql("update t set id = id")
	f.wantHistories("map[1:~A ~a]")
}
