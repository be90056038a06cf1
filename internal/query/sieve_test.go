package query

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// transcript writes down all that a caller sees of the pages of a selection.
func (m *testShard) transcript(s Selection, o order, size int) string {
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

// withoutSieve returns a selection that evaluates its expression for each instance.
func withoutSieve(s Selection) Selection {
	s.Where = new(*s.Where)
	s.Where.tests = new([]sieve.Test)
	return s
}

// TestTheSieveChangesNoPage compares with a look at all instances, and with the pages that come of evaluating each one.
func TestTheSieveChangesNoPage(t *testing.T) {
	long.InGate(t)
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
				v, exists := m.Instance(machine.Key{Namespace: "default", ID: id})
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
			plain := withoutSieve(s)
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

// newShop returns a machine with 3,000 orders, of which the store has the older half. One in 500 has a coupon. One customer has a run
// of 600 orders, and the others have one each.
func newShop(t *testing.T) *testShard {
	m := newMachine(t)
	for i := range 3000 {
		m.now = m.now.Add(time.Duration(i%2) * time.Second)
		id := fmt.Sprintf("i%04d", i*7%3000)
		meta := map[string]string{"customer": id}
		if i >= 1200 && i < 1800 {
			meta["customer"] = "acme"
		}
		if i%500 == 0 {
			meta["coupon"] = "spring"
		}
		m.do(initialise(id, meta))
		if i == 1500 {
			m.checkpoint()
		}
	}
	return m
}

func TestLongReadsAndMissingKeysChangeNoPage(t *testing.T) {
	long.InGate(t)
	m := newShop(t)
	for _, where := range []string{
		`meta.customer == "acme"`, `meta.coupon == "spring"`, `meta.coupon in ["spring"] && meta.customer == "acme"`,
		`has(meta.coupon) && meta.coupon.startsWith("s")`, `meta.coupon == "spring" && id.endsWith("0")`,
	} {
		s := *selecting(t, where)
		for _, page := range []struct{ size, budget int }{{50, 0}, {1000, 0}, {1000, 700}} {
			s.Budget = page.budget
			for _, o := range []order{byID, byUpdate, byCreation} {
				got := m.transcript(s, o, page.size)
				want := m.transcript(withoutSieve(s), o, page.size)
				if got != want {
					t.Errorf("%s, %+v, in the order %d: got\n%swant\n%s", where, page, o, got, want)
				}
			}
		}
	}
}

// TestLongReadsFindWhatHasMoved: the index by time still has the old places of instances that have taken a step, or are deleted.
func TestLongReadsFindWhatHasMoved(t *testing.T) {
	long.InGate(t)
	m := newShop(t)
	for i := 0; i < 3000; i += 5 {
		m.now = m.now.Add(time.Second)
		m.do(step(fmt.Sprintf("i%04d", i), "pay", "paid"), remove(fmt.Sprintf("i%04d", i+1)))
	}
	for _, where := range []string{`meta.customer == "acme"`, `meta.coupon == "spring"`, `meta.customer.startsWith("i00")`} {
		s := selecting(t, where)
		for _, o := range []order{byUpdate, byCreation} {
			want := m.naively(s, o)
			for _, size := range []int{3, 50, 1000} {
				got, examined := m.allPages(s, o, size)
				if !slices.Equal(got, want) || examined != 2400 {
					t.Errorf("%s in the order %d, pages of %d: found %v among %d, want %v among 2400", where, o, size, got, examined, want)
				}
			}
		}
	}
}

// TestASearchByTimeReadsSeldomAndUnpacksLittle: without long reads, each of these searches takes a dozen.
func TestASearchByTimeReadsSeldomAndUnpacksLittle(t *testing.T) {
	m := newShop(t)
	for _, tc := range []struct {
		where                        string
		matched, reads, mostUnpacked int
	}{
		{`meta.customer == "i0007"`, 1, 2, 1},
		{`meta.coupon == "spring"`, 6, 3, chunk + 6},
		{`meta.customer == "acme"`, 600, 6, 600},
	} {
		f := selecting(t, tc.where).finder(m.Shard, m.now, byUpdate)
		reads, unpacked := 0, 0
		read := f.sifted(func(after fsm.Place, want int) ([]fsm.Candidate, fsm.Place, bool) {
			list, last, more := f.latest(after, want)
			if len(list) > chunk {
				t.Errorf("%s: one read has unpacked %d instances", tc.where, len(list))
			}
			reads++
			unpacked += len(list)
			return list, last, more
		})
		page, err := f.fill(read, fsm.Place{}, 1000, never)
		if err != nil || len(page.Matched) != tc.matched {
			t.Fatalf("%s: found %d, want %d: %v", tc.where, len(page.Matched), tc.matched, err)
		}
		if reads > tc.reads || unpacked > tc.mostUnpacked {
			t.Errorf("%s: %d reads have unpacked %d instances, want at most %d and %d", tc.where, reads, unpacked, tc.reads, tc.mostUnpacked)
		}
	}
}

// TestALongReadInVainCountsAgainstThePage has an endless source, in which nine of ten instances belong to another specification.
func TestALongReadInVainCountsAgainstThePage(t *testing.T) {
	m := newMachine(t)
	f := selecting(t, `meta.customer == "acme"`).finder(m.Shard, m.now, byCreation)
	fetched := 0
	read := f.sifted(func(_ fsm.Place, want int) ([]fsm.Candidate, fsm.Place, bool) {
		fetched += want
		f.sieve.RuledOut = make([]sieve.Place, want/10)
		return nil, fsm.Place{}, true
	})
	if _, err := f.fill(read, fsm.Place{}, 100, never); err != nil {
		t.Fatal(err)
	}
	if fetched > MaxExamined+chunk {
		t.Errorf("one page has fetched %d instances, want about %d", fetched, MaxExamined)
	}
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
