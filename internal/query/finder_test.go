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
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// waitingStep is a step whose cause never comes.
func waitingStep(id string, n uint64) *statev1.Command {
	cmd := step(id, "pay", "paid")
	cmd.GetStep().RequestId, cmd.GetStep().After = fmt.Sprint("late-", n), []string{"never"}
	return cmd
}

func (m *testShard) checkpoint() {
	if _, err := m.Checkpoint(); err != nil {
		m.Fatal(err)
	}
}

// allPages returns the ids on all pages of a selection, and how many instances they examined.
func (m *testShard) allPages(s *Selection, o order, size int) (found []string, examined int) {
	for page := (Page{More: true}); page.More; {
		var err error
		after := page.place()
		if o == byID {
			page, err = s.Examine(m.Shard, m.now, after.ID, size, never)
		} else {
			page, err = s.Latest(m.Shard, m.now, o == byCreation, after, size, never)
		}
		if err != nil || len(page.Matched) > size || page.More && ComparePlaces(page.place(), after) <= 0 {
			m.Fatalf("after %v came %v up to %v: %v", after, ids(page), page.place(), err)
		}
		found, examined = append(found, ids(page)...), examined+page.Examined
	}
	return found, examined
}

// naively returns what a selection should find, by a look at every instance.
func (m *testShard) naively(s *Selection, o order) []string {
	all, _, more := m.Scan("default", "", "", "", 10_000)
	if more {
		m.Fatal("too many instances")
	}
	var page Page
	for _, c := range all {
		if ok, _, _ := s.matches(c, m.now, &Page{}); ok && (s.State == "" || c.State == s.State) && strings.HasPrefix(c.Key.ID, s.Prefix) {
			page.Matched = append(page.Matched, c.InstanceView)
		}
	}
	if o != byID {
		slices.SortStableFunc(page.Matched, latestFirst(o == byCreation))
	}
	return ids(page)
}

// TestIndexesFindWhatALookAtAllFinds: in each order, and however the pages are cut.
func TestIndexesFindWhatALookAtAllFinds(t *testing.T) {
	parts := []string{
		`state == "paid"`, `"new" == state`, `state == ""`, `state != "paid"`, `spec == "order"`, `spec == "other"`, `id == "i12"`, `id == ""`,
		`id.startsWith("i1")`, `state.startsWith("p")`, `!terminal`, `terminal == false`, `terminal`, `!!terminal`, `!off_model`, `overdue`, `held > 0`,
		`age >= duration("5s")`, `age <= duration("5s")`, `duration("3s") < age`, `age > duration("-1s")`, `age <= duration("0s")`, `age < duration("2500000h")`,
		`updated <= timestamp("2026-01-01T00:00:09Z")`, `updated >= timestamp("2026-01-01T00:00:09Z")`, `created >= timestamp("2026-01-01T00:00:04Z")`,
		`created < timestamp("2026-01-01T00:00:04Z")`, `updated < timestamp("9999-01-01T00:00:00Z")`, `updated > timestamp("1000-01-01T00:00:00Z")`,
		`updated > created`, `(state == "new" || seq > 2)`, `!(state == "new" && !terminal)`, `["new"].exists(state, state == "new")`,
	}
	var compiled Cache
	rapid.Check(t, func(t *rapid.T) {
		m, state := newMachine(t), map[string]string{}
		for range rapid.IntRange(0, 60).Draw(t, "changes") {
			m.now = m.now.Add(time.Duration(rapid.IntRange(0, 1).Draw(t, "seconds")) * time.Second)
			switch id, what := fmt.Sprint("i", rapid.IntRange(0, 25).Draw(t, "id")), rapid.IntRange(0, 5).Draw(t, "what"); {
			case state[id] == "":
				m.do(initialise(id, nil))
				state[id] = "new"
			case what == 0:
				m.do(waitingStep(id, m.index))
			case what == 1:
				m.checkpoint()
			case state[id] == "new":
				m.do(step(id, "pay", "paid"))
				state[id] = "paid"
			case state[id] == "paid":
				m.do(step(id, "ship", "done"))
				state[id] = "done"
			}
		}
		for range 4 {
			s := &Selection{
				Namespace: "default", State: rapid.SampledFrom([]string{"", "", "paid"}).Draw(t, "state"), Prefix: rapid.SampledFrom([]string{"", "", "i", "i2"}).Draw(t, "prefix"),
				Stuck: rapid.SampledFrom([]time.Duration{0, 0, time.Second, 6 * time.Second}).Draw(t, "stuck"), Budget: rapid.SampledFrom([]int{0, 2}).Draw(t, "budget"),
			}
			if where := strings.Join(rapid.SliceOfN(rapid.SampledFrom(parts), 0, 2).Draw(t, "where"), " && "); where != "" {
				var err error
				if s.Where, err = compiled.Compile(where); err != nil {
					t.Fatal(err)
				}
			}
			for _, o := range []order{byID, byUpdate, byCreation} {
				got, _ := m.allPages(s, o, rapid.IntRange(1, 8).Draw(t, "page size"))
				if want := m.naively(s, o); !slices.Equal(got, want) {
					t.Fatalf("in the order %d: got %v, want %v", o, got, want)
				}
			}
		}
	})
}

// TestIndexesSpareTheOthers: a selection that an index answers examines only the instances that it finds.
func TestIndexesSpareTheOthers(t *testing.T) {
	m := newMachine(t)
	const instances = 600
	for i := range instances {
		m.now = m.now.Add(time.Second)
		id := fmt.Sprintf("i%03d", i)
		if m.do(initialise(id, nil), step(id, "pay", "paid")); i%100 != 7 {
			m.do(step(id, "ship", "done"))
		}
	}
	m.checkpoint()
	stuck := selecting(t, "")
	stuck.Stuck = 200 * time.Second
	for s, want := range map[*Selection]int{
		selecting(t, `seq > 0 && state == "paid"`):                    6,
		selecting(t, `spec == "other"`):                               0,
		selecting(t, `!terminal`):                                     6,
		selecting(t, `timed_out`):                                     0,
		selecting(t, `id == "i300"`):                                  1,
		selecting(t, `id.startsWith("i30")`):                          10,
		selecting(t, `age < duration("2.5s")`):                        3,
		selecting(t, `age > duration("595.5s")`):                      4,
		selecting(t, `updated < timestamp("2026-01-01T00:00:02.5Z")`): 2,
		stuck: 4,
	} {
		for _, o := range []order{byID, byUpdate} {
			if found, examined := m.allPages(s, o, 100); len(found) != want || examined != want {
				t.Errorf("%v in the order %d: found %d of %d examined, want %d", s.Where, o, len(found), examined, want)
			}
		}
	}

	// More instances of an age than one read has are looked for by id.
	old := selecting(t, `age > duration("100s")`)
	if found, _ := m.allPages(old, byID, 100); len(found) <= chunk || !slices.Equal(found, m.naively(old, byID)) {
		t.Errorf("found %d old instances", len(found))
	}

	// A prefix that many ids have is looked for in the index by time.
	many := selecting(t, "")
	many.Prefix, many.Budget = "i", 8
	if found, _ := m.allPages(many, byUpdate, 1000); !slices.Equal(found, m.naively(many, byUpdate)) {
		t.Errorf("found %d instances with a common prefix", len(found))
	}
}

// TestMoreWaitingInstancesThanOneRead: they are stuck by their held steps alone.
func TestMoreWaitingInstancesThanOneRead(t *testing.T) {
	m := newMachine(t)
	for i := range chunk + 10 {
		id := fmt.Sprintf("i%03d", i)
		m.do(initialise(id, nil), step(id, "pay", "paid"), step(id, "ship", "done"), waitingStep(id, m.index))
	}
	m.now = m.now.Add(2 * time.Second)
	s := &Selection{Namespace: "default", Stuck: time.Second}
	for _, o := range []order{byID, byUpdate} {
		if found, _ := m.allPages(s, o, 1000); len(found) != chunk+10 || !slices.IsSorted(found) {
			t.Errorf("in the order %d: found %d", o, len(found))
		}
	}
}

func TestAFailedReadIsNoEmptyPage(t *testing.T) {
	m := newMachine(t)
	m.do(initialise("a", nil))
	m.checkpoint()
	if err := m.Store().Close(); err != nil {
		t.Fatal(err)
	}
	s := selecting(t, "")
	for name, read := range map[string]func() (Page, error){
		"Examine": func() (Page, error) { return s.Examine(m.Shard, m.now, "", 1, never) },
		"Latest":  func() (Page, error) { return s.Latest(m.Shard, m.now, false, fsm.Place{}, 1, never) },
		"Newest":  func() (Page, error) { return s.Newest(m.Shard, m.now, true, 1, never) },
	} {
		if page, err := read(); err == nil || !errors.Is(err, m.Err()) {
			t.Errorf("%s: %v, %v", name, ids(page), err)
		}
	}
}
