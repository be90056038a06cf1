package query

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// transcript writes down all that a caller sees of the pages of a selection.
func (m *machine) transcript(s Selection, o order, size int) string {
	var text strings.Builder
	for page := (Page{More: true}); page.More; {
		var err error
		if o == byID {
			page, err = s.Examine(m.Shard, m.now, page.Last, size, never)
		} else {
			page, err = s.Latest(m.Shard, m.now, o == byCreation, page.place(), size, never)
		}
		fmt.Fprintln(&text, ids(page), page.place(), page.Examined, page.Unevaluated, page.Problem, err)
	}
	return text.String()
}

// TestTheSieveChangesNoPage compares with a look at all instances, and with the pages that come of evaluating each one.
func TestTheSieveChangesNoPage(t *testing.T) {
	parts := []string{
		`meta.a == "x"`, `"xy" == meta["b"]`, `meta.a == ""`, `meta[""] == "x"`, `has(meta.a)`, `!has(meta.b)`, `has(meta.a) == false`, `meta.a != "x"`,
		`meta.a in ["x", "1"]`, `meta.a in []`, `meta.a in ["x", meta.b]`, `meta.b in meta`, `meta.b.startsWith("x")`, `"xy".startsWith(meta.a)`,
		`meta.a == meta.b`, `meta[meta.a] == "x"`, `(meta.a == "x" || seq > 1)`, `int(meta.b) > 0`, `{"a": "x"}.a == "x"`,
		`[{"a": "x"}].all(meta, meta.a == "x")`, `state == "paid"`, `id.startsWith("i1")`, `age < duration("9s")`,
	}
	metas := rapid.MapOfN(rapid.SampledFrom([]string{"a", "b", "c"}), rapid.SampledFrom([]string{"x", "xy", "", "1", "b", strings.Repeat("é", 100)}), 0, 3)
	var compiled Cache
	rapid.Check(t, func(t *rapid.T) {
		m := newMachine(t)
		for range 4 {
			for range 15 {
				m.now = m.now.Add(time.Duration(rapid.IntRange(0, 1).Draw(t, "seconds")) * time.Second)
				id := fmt.Sprint("i", rapid.IntRange(0, 25).Draw(t, "id"))
				v, exists := m.Instance(fsm.Key{Namespace: "default", ID: id})
				switch what := rapid.IntRange(0, 5).Draw(t, "what"); {
				case !exists:
					begin := initialise(id, metas.Draw(t, "meta"))
					begin.GetInitInstance().RequestId = []string{"", fmt.Sprint("r", m.index)}[what%2]
					m.do(begin)
				case what == 3:
					m.do(waitingStep(id, m.index))
				case what == 4:
					m.checkpoint()
				case v.State == "new":
					m.do(step(id, "pay", "paid"))
				case v.State == "paid":
					m.do(step(id, "ship", "done"))
				default:
					m.do(remove(id))
				}
			}
			where, err := compiled.Compile(strings.Join(rapid.SliceOfN(rapid.SampledFrom(parts), 1, 3).Draw(t, "where"), " && "))
			if err != nil {
				t.Fatal(err)
			}
			s := Selection{Namespace: "default", Where: where}
			s.Budget = rapid.SampledFrom([]int{0, 3}).Draw(t, "budget")
			s.Stuck = rapid.SampledFrom([]time.Duration{0, 0, 0, time.Second}).Draw(t, "stuck")
			plain := s
			plain.Where = new(*where)
			plain.Where.tests = new([]sieve.Test)
			size := rapid.IntRange(1, 8).Draw(t, "page size")
			for _, o := range []order{byID, byUpdate, byCreation} {
				if got, want := m.transcript(s, o, size), m.transcript(plain, o, size); got != want {
					t.Fatalf("in the order %d: got\n%swant\n%s", o, got, want)
				}
				got, _ := m.allPages(&s, o, size)
				if want := m.naively(&s, o); fmt.Sprint(got) != fmt.Sprint(want) {
					t.Fatalf("in the order %d: got %v, want %v", o, got, want)
				}
			}
		}
	})
}

func TestTheSieveHidesNoExcessOfCost(t *testing.T) {
	m := newMachine(t)
	m.do(initialise("a", map[string]string{"customer": "acme", "n": strings.Repeat("n", 4000)}))
	list := "[" + strings.Repeat("1,", 300) + "1]"
	for _, costly := range []string{
		`meta.n.contains(meta.n)`, `meta.n.matches("n{150}")`, strings.Repeat("meta.n+", 30) + `"" != ""`,
		list + `.all(i, meta.n == meta.n)`, strings.Repeat("meta.n==meta.n&&", 250) + "true",
	} {
		_, err := selecting(t, costly+` && meta.customer == "other"`).Examine(m.Shard, m.now, "", 1, never)
		if !errors.Is(err, ErrCost) {
			t.Errorf("%.40s: %v", costly, err)
		}
	}
}

// TestASearchByMetadataUnpacksOnlyItsMatches: to unpack and evaluate an instance takes dozens of allocations.
func TestASearchByMetadataUnpacksOnlyItsMatches(t *testing.T) {
	const instances = 2000
	m := newMachine(t)
	for i := range instances {
		id := fmt.Sprintf("i%04d", i)
		m.do(initialise(id, map[string]string{"customer": id}), step(id, "pay", "paid"), step(id, "ship", "done"))
	}
	check := func(where string, most float64) {
		for _, expression := range []string{
			`meta.customer == "i0007"`, `state == "done" && has(meta.customer) && "i0007" == meta["customer"]`,
			`meta.customer in ["i0007", "x"]`, `meta.customer.startsWith("i0007") && id.matches("7")`,
		} {
			s := selecting(t, expression)
			allocations := testing.AllocsPerRun(1, func() {
				if found, examined := m.allPages(s, byID, 100); len(found) != 1 || examined != instances {
					t.Errorf("%s: found %v among %d", expression, found, examined)
				}
			})
			if each := allocations / instances; each > most {
				t.Errorf("%s: %.1f allocations for an instance in the %s, want at most %v", expression, each, where, most)
			}
		}
	}
	check("cache", 0.5)
	m.checkpoint()
	check("store", 6)
}
