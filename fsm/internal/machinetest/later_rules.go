package machinetest

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// CheckLaterRulesHalt checks that a machine halts at a rule that only a later release can run. Each of the ways brings a specification
// into a new machine, and becomes a subtest. It must accept a rule of this build, and ask for an upgrade at each unknown form.
func CheckLaterRulesHalt(t *testing.T, ways map[string]func(*typesv1.Specification) error) {
	additions := map[string]func([]*typesv1.Instruction){
		`operator or name "%"`:     func(p []*typesv1.Instruction) { p[2].Op = "%" },
		`operator or name "first"`: func(p []*typesv1.Instruction) { p[0].Op = "first" },
		"form of expression":       func(p []*typesv1.Instruction) { p[1].Literals = []string{"1/3"} },
	}
	for way, take := range ways {
		t.Run(way, func(t *testing.T) {
			if err := take(walletWith(t, func([]*typesv1.Instruction) {})); err != nil {
				t.Fatalf("a rule of this build: %v", err)
			}
			for want, add := range additions {
				if err := take(walletWith(t, add)); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "upgrade the node") {
					t.Errorf("got %v, want an error that names the %s and asks for an upgrade", err, want)
				}
			}
		})
	}
}

// walletWith returns a specification whose rule is data.amount + 1 > 0, after a change of its program.
func walletWith(t *testing.T, change func(program []*typesv1.Instruction)) *typesv1.Specification {
	t.Helper()
	parsed, err := compile.Parse("wallet.yaml", []byte(`name: wallet
model: learned
transitions: [[open, pay, open]]
data: {amount: number}
rules: [{name: positive, action: pay, require: data.amount + 1 > 0}]
`))
	if err != nil {
		t.Fatal(err)
	}
	s, err := compile.Specification(parsed.Proto())
	if err != nil {
		t.Fatal(err)
	}
	change(s.Rules[0].Program)
	return s
}
