package join

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
)

// BenchmarkRefund maps the insertion of a refund, which follows a key to one of many payments.
func BenchmarkRefund(b *testing.B) {
	const payments, perCommit = 300_000, 50
	m, err := mapping.Parse("shop.yaml", []byte(shop))
	if err != nil {
		b.Fatal(err)
	}
	w, out := newWorld(), &recorder{mapper: m.NewMapper()}
	for id := range payments {
		w.tables["payments"][id] = row{"id": id, "order_id": id, "status": "done"}
		w.tables["refunds"][id] = row{"id": id, "payment_id": id, "status": "done"}
	}
	j := New(m, out, slog.New(slog.DiscardHandler))
	defer j.Close()
	if err := j.Load(b.Context(), w, nil); err != nil {
		b.Fatal(err)
	}
	w.tables = nil
	b.ReportAllocs()
	for id := payments; b.Loop(); id++ {
		err := j.Put(b.Context(), source.Record{
			JSON:  fmt.Sprintf(`{"op":"c","before":null,"after":{"id":%d,"payment_id":%d,"status":"done"},"source":{"table":"refunds"}}`, id, rand.IntN(payments)),
			Table: "refunds",
		})
		if err == nil && (id+1)%perCommit == 0 {
			if err = j.Commit(b.Context(), source.Position{}); len(out.steps) != perCommit {
				b.Fatal(len(out.steps), " steps")
			}
			out.steps = out.steps[:0]
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}
