package mapping

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

func TestOnlyItsOwnRowEndsAnInstance(t *testing.T) {
	const (
		order = "{spec: order, table: orders, id: e.after.id, state: e.after.status}, "
		line  = `{spec: order, table: lines, id: e.after.order_id, `
	)
	for name, c := range map[string]struct{ steps, more, table, want string }{
		"the own row":                 {order + line + `action: '"add"'}`, "", "orders", "forget 1"},
		"a child":                     {order + line + `action: '"add"'}`, "", "lines", ""},
		"a child by when":             {order + `{spec: order, when: 'e.op != "r" && e.source.table == "lines"', id: e.after.order_id, action: '"add"'}`, "", "lines", ""},
		"a child of no known table":   {order + `{spec: order, when: has(e.after.order_id), id: e.after.order_id, action: '"add"'}`, "", "lines", ""},
		"a child with a state":        {order + line + `state: '"packed"'}`, "", "lines", ""},
		"a child with the same key":   {order + `{spec: order, table: lines, id: e.after.id, action: '"add"'}`, "", "lines", ""},
		"a child without its parent":  {line + `action: '"add"'}`, "", "lines", ""},
		"the mapping's is not theirs": {order + line + `action: '"add"'}`, "on_delete: {state: deleted}", "lines", ""},
		"a second table of orders":    {order + `{spec: order, table: lines, id: e.after.id, state: e.after.status}`, "", "lines", "forget 1"},
		"an id beside the key":        {line + `state: e.after.status}`, "", "lines", "forget 7"},
		"a step of its own":           {order + line + `action: '"add"', data: {n: e.after.id}, on_delete: {action: remove}}`, "on_delete: skip", "lines", "remove 7 map[n:1]"},
		"skipped by its step":         {`{spec: order, id: e.after.id, state: e.after.status, on_delete: skip}`, "", "orders", ""},
	} {
		steps, err := mapperOf(t, fmt.Sprintf("steps: [%s]\n%s", c.steps, c.more)).Map(&source.Record{
			Kind: source.Delete, Key: []string{"id"}, JSON: `{"op":"d","before":{"id":1,"order_id":7},"after":null,"source":{"table":"` + c.table + `"}}`,
		})
		var got []string
		for _, step := range steps {
			if step.Forget {
				got = append(got, "forget", step.Id)
			} else {
				got = append(got, step.Action, step.Id, fmt.Sprint(step.Data))
			}
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, %v, want %q", name, got, err, c.want)
		}
	}
	m := mapperOf(t, "steps: ["+order+line+`action: '"add"'}]`).m
	for table, want := range map[string]bool{"orders": true, "lines": false} {
		if swept, _ := m.Swept("order", source.Gone{Tables: []string{table}}); swept != want {
			t.Errorf("TRUNCATE of %s ends orders: %v", table, swept)
		}
	}
}
