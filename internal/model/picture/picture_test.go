package picture

import (
	"os"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/lts/draw"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
)

func TestMarks(t *testing.T) {
	s, err := spec.Parse("order.yaml", []byte("name: order\ntransitions:\n- {from: cart, action: pay, to: paid}\n- {from: paid, action: ship, to: shipped}\n"))
	if err != nil {
		t.Fatal(err)
	}
	steps := []model.Transition{model.Init("cart"), {From: "cart", Action: "pay", To: "paid"}, {From: "cart", Action: "steal", To: "paid"}}
	got := map[string]draw.Mark{}
	c := chart(s, steps)
	for _, m := range c.Moves {
		got[strings.Join(m.Actions, " ")] = m.Mark
	}
	if len(got) != 3 || got["pay"] != draw.Normal || got["steal"] != draw.Violates || got["ship"] != draw.Never || c.States[c.Initial].Name != "cart" {
		t.Errorf("marks %v", got)
	}
	path, err := WriteFile(t.Context(), t.TempDir()+"/pictures", s, steps)
	if err != nil {
		t.Fatal(err)
	}
	if data, err := os.ReadFile(path); err != nil || !strings.HasPrefix(string(data), "<svg") || !strings.HasSuffix(path, "order.svg") {
		t.Errorf("%s: %v, %.100s", path, err, data)
	}
}
