package mine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// deviationsOf counts the deviations that a draft finds in a log.
func deviationsOf(t *testing.T, d *Draft, text string) (n int) {
	t.Helper()
	def, err := compile.Specification(d.Spec.Proto())
	if err != nil {
		t.Fatal(err)
	}
	log := open(t, text)
	reading, err := logcheck.NewReading(def, log, logcheck.Options{Complete: true})
	if err != nil {
		t.Fatal(err)
	}
	count := func(r *logcheck.Result) error {
		for _, f := range r.Findings {
			if f.Kind.Deviates() {
				n++
			}
		}
		return nil
	}
	if _, err := (logcheck.Job{Reading: reading, Cases: reading.Cases(), End: log.Latest, Each: count}).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

// Each row repeats the branch, and the shelf, which changes only at a move.
func TestColumnsThatArePresentOrUnchangedNeedAllRules(t *testing.T) {
	text := logOf(200, "branch shelf pages", func(s *story) {
		branch, shelf := fmt.Sprint("b", s.IntN(9)), fmt.Sprint("s", s.IntN(50))
		for _, action := range []string{"buy", "label", "move", "lend", "return"} {
			if action == "move" {
				shelf = fmt.Sprint("s", s.IntN(50))
			}
			s.step(action, action+"-done", 0, "branch", branch, "shelf", shelf, "pages", 1+s.IntN(900))
		}
	})
	d, all := mined(t, text), minedAll(t, text)
	if len(d.Rules) > 0 || d.LeftOut < len(all.Rules) || all.LeftOut > 0 {
		t.Errorf("%d rules and %d left out, of %d", len(d.Rules), d.LeftOut, len(all.Rules))
	}
	says(t, all, "has(data.shelf)", "data.pages > 0", "data.branch == meta.branch", "data.shelf == last.move.shelf")
}

func TestTheKeyOfAPartMayBeInEveryRow(t *testing.T) {
	d := mined(t, logOf(200, "crate_id", func(s *story) {
		for range 1 + s.IntN(3) {
			crate := fmt.Sprint("k", s.Int())
			for _, action := range []string{"fill", "close", "weigh", "send"} {
				s.step(action, action, 0, "crate_id", crate)
			}
		}
	}))
	has(t, d.Rules, "send: count.weigh > 0 per crate_id")
}

// One instance in a hundred takes a side way, after which the transitions allow a second seal, or a post without one.
func TestARuleOfOrderMustCatchWhatTheTransitionsMiss(t *testing.T) {
	letters := func(oneIn int) string {
		return logOf(400, "none", func(s *story) {
			steps := "write check seal post"
			switch s.n % oneIn {
			case 1:
				steps = "write check seal weigh post"
			case 2:
				steps = "write weigh seal post"
			}
			for _, action := range strings.Fields(steps) {
				s.step(action, action, 0)
			}
		})
	}
	const once, earlier = "seal: count.seal == 0", "post: count.seal > 0"
	has(t, minedAll(t, letters(100)).Rules, once, earlier)
	has(t, mined(t, letters(100)).Rules, "-count.seal")
	has(t, mined(t, letters(4)).Rules, once, earlier)
}

func TestColumnsThatMoveTogetherMakeOneRule(t *testing.T) {
	parcels := func(cases int, wrong string) string {
		return logOf(cases, "street town", func(s *story) {
			to := map[string]string{"street": fmt.Sprint("s", s.IntN(99)), "town": fmt.Sprint("t", s.IntN(99))}
			s.step("order", "open", 0, "street", to["street"], "town", to["town"])
			s.step("pack", "", 0)
			to[wrong] = "elsewhere"
			s.step("label", "", 0, "street", to["street"], "town", to["town"])
		})
	}
	d := mined(t, parcels(100, ""))
	has(t, d.Rules, "label: data.street == last.order.street && data.town == last.order.town")
	says(t, d, "The street of label is that of the last order before it. The town of label is")
	for _, column := range []string{"street", "town"} {
		if n := deviationsOf(t, d, parcels(1, column)); n != 1 {
			t.Errorf("a wrong %s gives %d deviations", column, n)
		}
	}
}

func TestOneLostUpdateIsOneDeviation(t *testing.T) {
	for _, sign := range []int{1, -1} {
		savings := func(cases, lost int) string {
			return logOf(cases, "coins saved", func(s *story) {
				saved := 0
				for n := range 4 + s.IntN(3) {
					coins := 1 + s.IntN(500)
					if n != lost {
						saved += coins
					}
					s.step("save", "open", 0, "coins", sign*coins, "saved", saved)
				}
			})
		}
		d := mined(t, savings(100, -1))
		if n := deviationsOf(t, d, savings(1, 1)); n != 1 {
			t.Errorf("sign %d: %d deviations", sign, n)
		}
		if slices.ContainsFunc(d.Rules, func(r Rule) bool { return r.Says == "" }) {
			t.Error("a rule has no description")
		}
	}
}

func TestOneKindIsLimitedByAnother(t *testing.T) {
	ledger := func(cases, excess int) string {
		return logOf(cases, "kind amount", func(s *story) {
			left := 20 + s.IntN(500)
			s.step("add entry", "open", 0, "kind", "in", "amount", left)
			for left > 0 && (excess > 0 || s.IntN(4) > 0) {
				part := min(left, 1+s.IntN(200))
				left -= part
				s.step("add entry", "", time.Hour, "kind", "out", "amount", part)
			}
			if excess > 0 {
				s.step("add entry", "", time.Hour, "kind", "out", "amount", excess)
			}
		})
	}
	d := mined(t, ledger(200, 0))
	says(t, d, "The total amount of 'add entry' with the kind out never exceeds that with in.")
	if n := deviationsOf(t, d, ledger(1, 1)); n != 1 {
		t.Errorf("one too much gives %d deviations", n)
	}
}
