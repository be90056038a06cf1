package guess

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/testkit/long"
)

const withFolios = `
app_billmodel: *id status:text !folio_id>app_foliomodel office_id>offices !customer_id>app_customermodel
+ 1 open 1 1 1
app_quotemodel: *id status:text !folio_id>app_foliomodel
app_foliomodel: *id locked:bool office_id>offices
+ 1 false 1
vouchers: *id folio_id>app_foliomodel office_id>offices
+ 1 1 1
splits: *id voucher_id>vouchers amount
+ 1 1 5
matches: *id split_id>splits
+ 1 1
match_fees: *id match_id>matches amount
+ 1 1 2
offices: *id
+ 1
rents: *id office_id>offices amount
+ 1 1 9
app_customermodel: *id balance
+ 1 7
islands: *id amount`

func TestWhichLinkedTablesAreTaken(t *testing.T) {
	const keyed = "runs: *run_no status:text\n+ 1 done\n"
	for name, c := range map[string]struct{ tables, child, want string }{
		"plain tables lead on, and shared ones do not": {tables: withFolios,
			want: "[app_foliomodel vouchers splits] [app_quotemodel match_fees matches] [app_customermodel offices] [rents]"},
		"a key that is not unique": {tables: strings.ReplaceAll(withFolios, "!", ""),
			want: "[] [] [app_customermodel app_foliomodel offices] [app_quotemodel match_fees matches rents splits vouchers]"},
		"one option leads beyond the depth": {tables: withFolios, child: "match_fees",
			want: "[app_foliomodel vouchers splits matches match_fees] [app_quotemodel] [app_customermodel offices] [rents]"},
		"the unique key of a child": {
			tables: keyed + "payments: *id run_no amount !slip_id>slips\n+ 1 1 5 1\nslips: *id\n+ 1\nsplits: *id slip_id amount\n+ 1 1 5",
			want:   "[payments slips splits] [] [] []"},
		"the name of the key": {
			tables: "task_state: *run_no status:text\n+ 1 done\ncosts: *id run_no amount\n+ 1 1 5\nlabels: *run_no *name:text\ninputs: *run_no text:text",
			want:   "[costs] [inputs labels] [] []"},
		"the values of the key": {
			tables: "runs: *id:text status:text\n+ x done\nmails: *to_key:text *topic:text\n+ x a\nlocks: *by_key:text *topic:text\n+ y a",
			want:   "[] [mails] [] []"},
	} {
		t.Run(name, func(t *testing.T) {
			var o Options
			if c.child != "" {
				o.Children = map[string]string{c.child: ""}
			}
			gs, err := planOf(c.tables, o)
			if err != nil {
				t.Fatal(err)
			}
			left := map[Tie][]string{}
			for _, o := range gs.Unmapped() {
				left[o.Tie] = sortedSet(append(left[o.Tie], o.Child))
			}
			if got := fmt.Sprint(mappedNames(gs)[1:], left[Belongs], left[Shared], left[Distant]); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func mappedNames(gs *Guards) (names []string) {
	for _, n := range gs.Mapped() {
		names = append(names, n.Table.Name)
	}
	return names
}

// drawSchema returns tables that are all linked, in either direction, and with or without foreign keys, primary keys and rows.
func drawSchema(t *rapid.T) (text string, names []string) {
	pool := strings.Fields("customers carts notes events payments folios vouchers splits products parcels")
	names = append([]string{"orders"}, rapid.Permutation(pool).Draw(t, "names")[:rapid.IntRange(1, 7).Draw(t, "tables")]...)
	columns := [][]string{{"*id", "status:text"}}
	for i := 1; i < len(names); i++ {
		own := rapid.SampledFrom([]string{"*id", "*id amount", "*id status:text", "*id status:text amount", "id amount"}).Draw(t, "columns")
		columns = append(columns, strings.Fields(own))
		for _, back := range rapid.SliceOfNDistinct(rapid.IntRange(1, i), 1, 2, rapid.ID).Draw(t, "links") {
			from, to := i, i-back
			if rapid.Bool().Draw(t, "upward") {
				from, to = to, from
			}
			column := rapid.SampledFrom([]string{"", "!"}).Draw(t, "unique") + singular(names[to]) + "_id"
			if columns[to][0] == "id" || rapid.Bool().Draw(t, "declared") {
				column += ">" + names[to]
			}
			columns[from] = append(columns[from], column)
		}
	}
	for i, name := range names {
		text += name + ": " + strings.Join(columns[i], " ") + "\n"
		for id := range max(1-i, rapid.SampledFrom([]int{1, 2, 0}).Draw(t, "rows")) {
			text += fmt.Sprintln("+", id+1, strings.Repeat("1 ", len(columns[i])-1))
		}
	}
	return text, names
}

func TestEachLinkedTableIsNamedWithAnOptionThatTakesItIn(t *testing.T) {
	long.Checks(t, 15)
	rapid.Check(t, func(t *rapid.T) {
		text, names := drawSchema(t)
		draft := func(children ...string) *Guards {
			o := Options{Children: map[string]string{}}
			for _, child := range children {
				o.Children[child] = ""
			}
			survey, err := planOf(text, o)
			if err != nil {
				t.Fatalf("%v: %v\n%s", children, err, text)
			}
			gs := survey.Guards(Choice{Trace: &Trace{}, HeldOut: func(string) bool { return false }})
			named := mappedNames(gs)
			if missing := without(children, named); len(missing) > 0 {
				t.Fatalf("%v does not take in %v\n%s", children, missing, text)
			}
			for _, o := range gs.Unmapped() {
				named = append(named, o.Table.Name)
			}
			if slices.Sort(named); !slices.Equal(named, sortedSet(names)) {
				t.Fatalf("%v names %v\n%s", children, named, text)
			}
			return gs
		}
		var options []string
		for _, o := range draft().Unmapped() {
			if o.Child != "" {
				draft(o.Child)
				options = append(options, o.Child)
			} else if len(o.Table.Key) > 0 {
				t.Fatalf("%v has no option\n%s", o, text)
			}
		}
		if _, err := mapping.Parse("mapping.yaml", draft(options...).Mapping()); err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
	})
}

func TestNoOptionLeadsThroughARefusedTable(t *testing.T) {
	gs, err := planOf(withFolios, Options{Without: []string{"vouchers"}})
	if err != nil {
		t.Fatal(err)
	}
	behind := where(gs.Unmapped(), func(o Omission) bool { return o.Table.Name == "splits" })
	if len(behind) != 1 || behind[0].Child != "" || !strings.Contains(behind[0].Why, "it needs vouchers") {
		t.Error(behind)
	}
}
