package guess

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/testkit/tables"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

const documented = `
trips: *id doc:json
+ 1 {"status":"booked","fare":{"total":"12.50"},"home_address":{"state":"Ohio"},"lat":1.5,"step":"a"}; 2 {"status":"driven"}; 3 {}
payments: *id trip_id>trips amount:decimal response:json?
+ 1 1 5 {"amount":500,"status":"ok"}
tips: *id trip_id>trips info:json
+ 1 1 {"amount":2}`

const generic = `
rent_lease: *id status:text
+ 1 open; 2 open
django_content_type: *id app_label:text model:text
+ 7 rent sublease; 8 rent lease; 9 fleet lease
fees: *id content_type_id>django_content_type object_id:text amount:decimal
+ 1 7 1 5; 2 7 2 5; 3 9 1 5; 4 8 1 5`

const besideTheWorkflow = `
orders: *id status:text cart_id>carts? address_id>shop_billingaddress?
+ 1 paid 1 1
carts: *id status:text total:decimal
+ 1 closed 5
shop_billingaddress: *id line1:text state:text
+ 1 x Kent
order_addresses: *id order_id>orders state:text latitude:decimal
+ 1 1 Kent 1.5
shop_ordernote: *id order_id>orders text:text
+ 1 1 hello
credit_notes: *id order_id>orders amount:decimal
+ 1 1 5`

func TestHabits(t *testing.T) {
	for name, c := range map[string]struct {
		tables, want, inMapping string
		options                 Options
	}{
		"documents": {tables: documented, want: `
trips status=doc->status amount=doc->fare->total
payments of trip amount=amount
tips of trip amount=info->amount`},
		"options name members": {tables: documented, options: Options{
			Status: map[string]string{"": "doc.step"}, Amount: map[string]string{"": "doc.fare.total+doc->lat", "payments": "response.amount"},
		}, want: `
trips status=doc->step amount=doc->fare->total+doc->lat
payments of trip amount=response->amount
tips of trip amount=info->amount`},
		"a table of transitions goes before a document": {
			tables: "jobs: *id meta:json\n+ 1 {\"status\":\"x\"}\njob_transitions: *id job_id>jobs to_state:text\n+ 1 1 done",
			want:   "jobs status=job_transitions.to_state history=job_transitions[[new done]]\njob_transitions of job"},
		"arrays in the place of objects": {
			tables: "jobs: *id status:text a:json b:json\n+ 1 new {\"total\":1} {\"x\":{\"total\":1}}; 2 new [] {\"x\":[]}", want: "jobs status=status"},
		"a content type": {tables: generic, want: "rent_lease status=status\nfees of rent_lease amount=amount\nwithout django_content_type", inMapping: "content_type_id == 8\n    ignore: ['7', '9']"},
		"a content type with an option": {tables: generic, options: Options{Children: map[string]string{"fees": "object_id"}},
			want: "rent_lease status=status\nfees of rent_lease amount=amount\nwithout django_content_type", inMapping: "content_type_id == 8"},
		"the only model with the name": {tables: strings.NewReplacer("rent_lease", "leases", "fleet lease", "fleet car").Replace(generic),
			want: "leases status=status\nfees of lease amount=amount\nwithout django_content_type", inMapping: "content_type_id == 8"},
		"two models with the name": {tables: strings.Replace(generic, "rent_lease", "leases", 1), want: "leases status=status\nwithout fees"},
		"only rows of other types": {tables: strings.Replace(generic, "; 4 8 1 5", "", 1), want: "rent_lease status=status\nwithout fees"},
		"carts, addresses and notes": {tables: besideTheWorkflow, want: `
orders status=status
credit_notes of order amount=amount
without carts
without order_addresses
without shop_billingaddress
without shop_ordernote`},
		"an option takes them in": {tables: besideTheWorkflow, options: Options{Children: map[string]string{"carts": "", "order_addresses": ""}}, want: `
orders status=status
order_addresses of order amount=latitude
credit_notes of order amount=amount
carts of order status=status amount=total counts=closed
without shop_billingaddress
without shop_ordernote`},
		"the workflow of carts": {tables: "carts: *id status:text\n+ 1 open\nsaved_carts: *id cart_id>carts total:decimal\n+ 1 1 5",
			want: "carts status=status\nsaved_carts of cart amount=total"},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := planOf(c.tables, c.options)
			if err != nil {
				t.Fatal(err)
			}
			if got := summary(p); got != strings.TrimSpace(c.want) {
				t.Errorf("got\n%s\nwant\n%s", got, c.want)
			}
			text := p.Mapping()
			if _, err := mapping.Parse("mapping.yaml", text); err != nil || !strings.Contains(string(text), c.inMapping) {
				t.Errorf("%v\n%s", err, text)
			}
		})
	}
}

func TestMembersThatAreNotTakenAreNamed(t *testing.T) {
	p, err := planOf(documented, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(p.Unguarded(p.Nodes[1])); !strings.Contains(got, "response->amount response->status") {
		t.Error(got)
	}
	if root := p.Nodes[0]; !slices.Contains(p.OldColumns(root), "doc") || strings.Contains(fmt.Sprint(p.Unguarded(root)), "address") {
		t.Error(p.OldColumns(root), p.Unguarded(root))
	}
	_, err = planOf(documented, Options{Status: map[string]string{"": "doc.statu"}})
	if !strings.Contains(fmt.Sprint(err), `did you mean "doc.status"?`) {
		t.Error(err)
	}
}

// The rules are learned from the rows and checked on what the mapping computes, so both must read a document alike.
func TestAMemberIsReadAlikeInRowsAndInTheMapping(t *testing.T) {
	m := parseAmount("doc->net fare->total")
	table := &schema.Table{Columns: []schema.Column{{Name: "doc", Kind: schema.JSON}, {Name: m.String(), Kind: schema.Decimal}}}
	x, err := expr.Compile(m.expression(table, after), expr.Text)
	if err != nil {
		t.Fatal(err)
	}
	for document, want := range map[string]string{
		`{"net fare":{"total":12.5}}`: "12.5", `{"net fare":{"total":"12.50"}}`: "12.5", `{"net fare":{"total":3}}`: "3",
		`{"net fare":{"total":null}}`: "0", `{"net fare":null}`: "0", `{"net fare":7}`: "0", `{}`: "0", `null`: "0", `"x"`: "0",
	} {
		row := schema.Row{"doc": document}
		table.Unfold(row)
		got, err := x.Text(&expr.Record{JSON: jsonrecords.Value(`{"after":{"doc":` + document + `}}`)})
		if got != want || fmt.Sprint(m.of(row)) != want {
			t.Errorf("%s gives %v in a row, and %q in the mapping (%v)", document, m.of(row), got, err)
		}
	}
	if got, err := x.Text(&expr.Record{JSON: `{"after":{"doc":{"net fare":{"total":"n/a"}}}}`}); err == nil {
		t.Errorf("a word counts as %s", got)
	}
}

func TestALinkByAColumnThatIsNotSent(t *testing.T) {
	plan := func(o Options) (*Plan, error) {
		db := tables.New(`
orders: *id number:text status:text
+ 1 N1 paid
payments: *id order_number:text>orders.number amount
+ 1 N1 5
fees: *id order_number:text>orders.number paid_for>orders amount
+ 1 N1 1 5`)
		db.Tables[0].Column("number").Unsent = true
		return New(db.Tables[0], db.Tables, o, db.Sample)
	}
	p, err := plan(Options{})
	if err != nil || len(p.Nodes) != 2 {
		t.Fatal(p, err)
	}
	const why = "payments cannot be guarded: its link needs the generated column orders.number"
	if fees := p.Nodes[1]; fees.columns[0] != "paid_for" || !strings.Contains(fmt.Sprint(p.Warnings()), why) {
		t.Error(fees.link, p.Warnings())
	}
	if _, err := plan(Options{Children: map[string]string{"payments": ""}}); !strings.Contains(fmt.Sprint(err), why) {
		t.Error(err)
	}
}

func TestAPostalStateIsNoStatus(t *testing.T) {
	for text, isStatus := range map[string]bool{
		"places: state:text line1:text postcode:text":     false,
		"places: ship_state:text ship_zip_code:text":      false,
		"places: state_id city:text":                      false,
		"shop_useraddress: state:text":                    false,
		"orders: state:text ship_postcode:text":           true,
		"orders: state:text='new' postcode:text":          true,
		"orders: payment_state:text postcode:text":        true,
		"order_addresses: status:text city:text zip:text": true,
	} {
		table := tables.New(text).Tables[0]
		if got := statusScore(table, table.Columns[0]) > 0; got != isStatus {
			t.Errorf("%s: got %v", text, got)
		}
	}
}

func TestRowsWithoutValuesAreTakenIfTheirNumberMeansSomething(t *testing.T) {
	var visits, guests, stamps, views string
	for i := range 2 * many {
		visits += fmt.Sprintf("\n+ %d %s %d", i, []string{"booked", "over"}[i%2], 1+i%3)
		for j := range 1 + i%3 {
			guests += fmt.Sprintf("\n+ %d%d %[1]d", i, j)
		}
		if i%2 == 1 {
			stamps += fmt.Sprintf("\n+ %d %[1]d", i)
		}
		views += fmt.Sprintf("\n+ %d %[1]d", i)
	}
	child := func(name, rows string) string { return "\n" + name + ": *id visit_id>visits" + rows }
	db := tables.New("visits: *id status:text seats" + visits + child("guests", guests) + child("stamps", stamps) + child("views", views) + child("receipts", views))
	p, err := New(db.Tables[0], db.Tables, Options{}, db.Sample)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(p.LeftOut); got != "[{public.views "+bare+"}]" || len(p.Nodes) != 4 {
		t.Error(got, len(p.Nodes))
	}
}
