package local

import (
	"os"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestAnExportHasWhatInstancesDid(t *testing.T) {
	ctx, m := testContext(t), open(t, Options{})
	defer closed(t, m)
	own := steps([3]string{"cart", "pay", "paid"}, [3]string{"paid", "ship", "shipped"})
	must(m.ApplySpecification(ctx, &typesv1.Specification{Name: "order", Transitions: own, FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}))(t)
	must(m.Init(ctx, "order", "o1"))(t)
	must(m.Transition(ctx, "o1", "pay", "paid"))(t)
	if _, err := m.Transition(ctx, "o1", "pay", "paid"); err == nil {
		t.Fatal("the second payment is not rejected")
	}
	paths := must(client.ExportModels(ctx, m, t.TempDir()))(t)
	const want = "\n\nnil --[__initialisation__]-> cart\ncart --[pay]-> paid\npaid --[pay]-> paid\n"
	if got := string(must(os.ReadFile(paths[0]))(t)); !strings.HasSuffix(got, want) {
		t.Errorf("the file has:\n%s", got)
	}
}
