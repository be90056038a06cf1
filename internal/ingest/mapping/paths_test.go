package mapping

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

// Fields are answered from the text, and other expressions by the interpreter. Both must see the same record.
func TestEqualKeysAndKeysWithDots(t *testing.T) {
	for _, c := range []struct{ keys, record, want string }{
		{`id: e.id`, `{"id":"a","id":"b"}`, "b"},
		{`id: e.id + ""`, `{"id":"a","id":"b"}`, "b"},
		{`id: e.o.id`, `{"o":{"id":"a"},"o":{"id":"b","id":"c"}}`, "c"},
		{`id: e.o.id`, `{"o":{"id":"a"},"o":{}}`, "e.o.id is missing"},
		{`id: e.id, when: e.on`, `{"on":false,"id":"a","on":true}`, "a"},
		{`id: e.o.id`, `{"o.id":"a"}`, "a"},
		{`id: 'e["o.id"]'`, `{"o.id":"a"}`, "a"},
		{`id: 'e.?o.?id.orValue("none")'`, `{"o.id":"a"}`, "a"},
		{`id: e.o.id + e.o.n, when: has(e.o) && has(e.o.id)`, `{"o.id":"a","o.n":"b"}`, "ab"},
		{`id: e.id, when: '!has(e.error)'`, `{"id":"a","error.count":0}`, "a"},
		{`id: e.o.id`, `{"o":"text","o.id":"a"}`, `write e["o.id"]`},
	} {
		p := mapperOf(t, `steps: [{spec: job, state: '"s"', `+c.keys+`}]`)
		steps, err := p.Map(&source.Record{JSON: c.record})
		if err == nil && (len(steps) != 1 || steps[0].Id != c.want) || err != nil && (len(c.want) < 3 || !strings.Contains(err.Error()+p.Hint(err), c.want)) {
			t.Errorf("%s on %s: got %v, %v, want %s", c.keys, c.record, steps, err, c.want)
		}
	}
}
