package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestAnExportHasTheModelAndWhatInstancesDid(t *testing.T) {
	ctx, m := testContext(t), open(t, Options{})
	defer closed(t, m)
	own := steps([3]string{"cart", "pay", "paid"}, [3]string{"paid", "ship", "shipped"})
	must(m.ApplySpecification(ctx, &typesv1.Specification{Name: "order", Transitions: own, FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}))(t)
	must(m.Init(ctx, "order", "o1"))(t)
	must(m.Transition(ctx, "o1", "pay", "paid"))(t)
	if _, err := m.Transition(ctx, "o1", "pay", "paid"); err == nil {
		t.Fatal("the second payment is not rejected")
	}
	dir := t.TempDir()
	must(client.ExportModels(ctx, m, dir))(t)
	for name, want := range map[string]string{
		"order.spex":      "paid --[ship]-> shipped\n", // an import of it must change nothing
		".order.happened": "paid --[pay]-> paid\n",
	} {
		if got := string(must(os.ReadFile(filepath.Join(dir, name)))(t)); !strings.HasSuffix(got, "\n\nnil --[__initialisation__]-> cart\ncart --[pay]-> paid\n"+want) {
			t.Errorf("%s has:\n%s", name, got)
		}
	}
}
