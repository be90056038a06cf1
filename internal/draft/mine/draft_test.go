package mine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
)

func says(t *testing.T, d *Draft, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(string(d.Text)+strings.Join(d.Notes, "\n"), w) {
			t.Errorf("the draft and its notes %q lack %q", d.Notes, w)
		}
	}
}

// Each action happens once, and after the action before it.
func TestAllThatHeldIsOnOrNamed(t *testing.T) {
	chain := func(length int) *Draft {
		return mined(t, logOf(40, "none", func(s *story) {
			for n := range length {
				s.step(fmt.Sprint("a", n), "open", 0)
			}
		}))
	}
	d := chain(45)
	for n := 2; n < 45; n++ {
		says(t, d, fmt.Sprintf("count.a%d == 0", n), fmt.Sprintf("count.a%d > 0", n-1))
	}
	if len(d.Rules) != spec.MaxRules || len(d.Others)+len(d.Notes) > 0 {
		t.Errorf("%d rules, %d comments, notes %q", len(d.Rules), len(d.Others), d.Notes)
	}
	says(t, chain(70), "that held, since a specification has at most 64 rules", "# Not switched on: these held, but")
}

func TestWideRows(t *testing.T) {
	columns := strings.Fields("a b c d e f g h i j k l m n o p q r")
	wide := func(perStep int) *Draft {
		return minedAll(t, logOf(40, strings.Join(columns, " ")+" essay", func(s *story) {
			for part := range slices.Chunk(columns, perStep) {
				values := []any{"essay", strings.Repeat("x", 2000)}
				for _, column := range part {
					values = append(values, column, fmt.Sprint("v", s.Int()))
				}
				s.step(strings.Join(part, ""), part[0], 0, values...)
			}
		}))
	}
	if d := wide(9); len(d.Spec.Data) != len(columns) {
		t.Errorf("no step has too many fields, but rules read only %v", d.Spec.Data)
	}
	says(t, wide(18), "no room for 2 rules that held, since a step has at most 16 fields", `no rule reads the column "essay"`)
}

// The sample shows no fault in one of the fields, which is joined with another.
func TestAFailingConditionLeavesItsJoinedRule(t *testing.T) {
	const cases = sampleInstances + 100
	var picked sample
	picked.pick(Seen{Count: cases, Instance: func(int) Instance { return Instance{} }}, nil)
	d := minedAll(t, logOf(cases, "door key", func(s *story) {
		if slices.Contains(picked.chosen, s.n) {
			s.step("lock", "locked", 0, "door", "front", "key", "brass")
		} else {
			s.step("lock", "locked", 0, "door", "front")
		}
	}))
	has(t, d.Rules, "lock: has(data.door)", "-data.key")
	says(t, d, "Held in 2,000 of 2,100 instances.")
}

func TestARareWayIsNoFault(t *testing.T) {
	d := mined(t, logOf(600, "none", func(s *story) {
		s.step("order", "ordered", 0)
		if s.n%200 == 7 {
			s.step("cancel", "cancelled", time.Minute)
			return
		}
		s.step("pack", "", time.Minute)
		if s.n%200 == 8 {
			s.step("pack", "", time.Minute)
		}
		s.step("ship", "shipped", time.Hour)
	}))
	has(t, d.Rules, "-!c")
	has(t, d.Others, "pack: count.pack == 0 !c8 !c208 !c408")
	says(t, d, "to: shipped}  # seen 597 times\n", "to: cancelled}  # seen 3 times, as in c7 (line 24): rare")
	if exits := newGraph(d.Spec).exits("order", []string{"ship"}); len(d.Rare) != 1 || !slices.Equal(exits, []string{"cancel"}) {
		t.Errorf("rare %v, exits %q", d.Rare, exits)
	}
}

func TestAWayOutMeetsADeadline(t *testing.T) {
	d := mined(t, logOf(400, "case:class", func(s *story) {
		s.step("post", "posted", 0, "case:class", []string{"first", "second"}[s.n%2])
		switch s.n % 8 {
		case 1:
			s.step("recall", "recalled", time.Minute)
		case 3:
		default:
			s.step("deliver", "delivered", time.Hour)
		}
	}))
	has(t, d.Rules, `post: deliver,recall within 3h when meta.class == "first"`)
}

func TestNeitherRolesNorTwinColumnsMakeRules(t *testing.T) {
	d := mined(t, logOf(200, "desk clerk_id clerk_name", func(s *story) {
		for i, action := range []string{"file", "read", "read", "stamp", "store"} {
			clerk := s.IntN(4)
			s.step(action, "open", time.Minute, "desk", []string{"front", "back"}[i/3], "clerk_id", fmt.Sprint("u", clerk), "clerk_name", fmt.Sprint("name", clerk))
		}
	}))
	has(t, everything(d), "- per ")
}

func TestWaitsAreThoseOfAllInstances(t *testing.T) {
	d := mined(t, logOf(3001, "none", func(s *story) {
		s.step("ask", "asked", 0)
		s.at = s.at.Add(time.Duration(s.n) * time.Second)
		s.step("read", "", 0)
		s.at = s.at.Add(10 * time.Hour)
		s.step("reply", "done", 0)
	}))
	says(t, d, "read follows within 3h. Held in all 3,001 instances. The median wait was 25m, and the longest 50m.",
		"# Held in all 3,001 instances. The median wait was 10.4h, and the longest 10.8h.")
}

// The draft flags nothing in its own log. But a draft without c3 would demand a colour, and one without c4 would lack a transition.
func TestHeldOutInstancesShowWhatADraftWillFlag(t *testing.T) {
	text := logOf(100, "colour", func(s *story) {
		switch s.n {
		case 3:
			s.step("paint", "painted", 0)
		case 4:
			s.step("scrap", "scrapped", 0)
		default:
			s.step("paint", "painted", 0, "colour", "red")
		}
	})
	says(t, minedAll(t, text), "expect about 2% of instances to be flagged: a draft of the other instances flagged 2 of 100 held-out instances")
	d, err := FromLog(t.Context(), open(t, text), LogOptions{Name: "x"})
	if err != nil || d.HeldOut != (HeldOut{100, 1}) {
		t.Errorf("without rules: %+v, %v", d, err)
	}
	for h, want := range map[HeldOut]string{{300, 0}: "expect under 1% ", {49, 0}: "too little data"} {
		if !strings.HasPrefix(h.String(), want) {
			t.Errorf("want %q: %s", want, h)
		}
	}
}

func TestMetadataThatBeginsWithAPlaceholder(t *testing.T) {
	d := mined(t, logOf(60, "case:quote amount", func(s *story) {
		var quote any = 10 + s.n
		if s.n == 5 {
			quote = "NA"
		}
		s.step("ask", "asked", 0, "case:quote", quote)
		s.step("pay", "paid", 0, "case:quote", 10+s.n, "amount", 10+s.n)
	}))
	says(t, d, "equals the quote of the instance. Held in all 60 instances.")
}

// The helper mined compares the exceptions of a draft with a check of its log.
func TestEveryDraftPassesItsOwnLog(t *testing.T) {
	spellings := []string{"%d", "-%d", "%d.50", "%d,25", "EUR %d", "t%d", " t %d ", "%dm", "2%03d-01-02 10:00:00", "\"a\n%d\"", "a\u00a0%d", strings.Repeat("long", 16) + "%d"}
	oddities := []string{"", "NULL", "NA", "-", "0", "-7", "what"}
	columns := []string{"case:w", "x", "y", "z_id"}
	long.Checks(t, 20)
	rapid.Check(t, func(t *rapid.T) {
		formats := rapid.SliceOfN(rapid.SampledFrom(spellings), len(columns), len(columns)).Draw(t, "formats")
		changes := rapid.SliceOfN(rapid.IntRange(0, 3), len(columns), len(columns)).Draw(t, "changes in three steps")
		oneIn := rapid.SampledFrom([]int{30, 200, 1000, 100_000}).Draw(t, "one fault in")
		oldState := rapid.SampledFrom([]string{"old_state", "remark"}).Draw(t, "last column")
		seed := rapid.Uint64().Draw(t, "seed")
		allRules := rapid.Bool().Draw(t, "all rules")
		minedWith(t, logOf(rapid.IntRange(35, 55).Draw(t, "cases"), strings.Join(columns, " ")+" "+oldState, func(s *story) {
			s.Rand = rand.New(rand.NewPCG(seed, uint64(s.n)))
			s.state = "new"
			numbers := slices.Repeat([]int{1 + s.IntN(200)}, len(columns))
			for _, step := range [][2]string{{"open", "opened"}, {"add", "opened"}, {"add", "opened"}, {"send", "sent"}, {"close", "closed"}} {
				values := []any{oldState, s.state}
				for i, column := range columns {
					if s.IntN(3) < changes[i] {
						numbers[i] = s.IntN(numbers[i] + 1)
					}
					text := fmt.Sprintf(formats[i], numbers[i])
					if s.IntN(oneIn) == 0 {
						text = oddities[s.IntN(len(oddities))]
					}
					values = append(values, column, text)
				}
				if s.IntN(oneIn) == 0 { // the line is lost
					s.state = step[1]
					continue
				}
				s.step(step[0], step[1], time.Minute, values...)
			}
		}), allRules)
	})
}

// The first step with a key has no earlier step to be compared with, so it is no evidence.
func TestSupportNeedsAnEarlierStepWithTheSameKey(t *testing.T) {
	d := minedAll(t, logOf(300, "kind amount", func(s *story) {
		half := 100 + s.IntN(800)
		s.step("book", "open", time.Minute, "kind", "charge", "amount", 2*half)
		for range s.n % 3 {
			s.step("book", "open", time.Minute, "kind", "refund", "amount", half)
		}
	}))
	says(t, d, "For each kind, the amount of book is that of the last book before it. Held in all 100 instances.")
}
