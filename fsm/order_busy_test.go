package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/internal/testkit/busy"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/possible"
)

// coveredWallet lets a wallet spend what it has got. Its steps fit in very many orders.
const coveredWallet = `name: wallet
model: specification
transitions:
  - [new, open, active]
  - [active, [deposit, withdraw], active]
data: {amount: number, balance: number}
rules:
  - {name: covered, action: withdraw, require: sum.withdraw.amount + data.amount <= sum.deposit.amount + 1000000000}
`

// playTraffic returns a wallet that has had some steps, and then a pause.
func playTraffic(t *testing.T, yaml string, steps func(began time.Time) []busy.Step) *busyWallet {
	w := newBusyWallet(t, busy.Load{YAML: yaml})
	all := steps(w.Now)
	w.apply(w.entries(all))
	w.Now = w.Now.Add(time.Minute)
	w.fireTimers()
	if got := w.outcome(); got.Stored != uint64(len(all)+1) || got.LacksStep {
		t.Errorf("of %d steps, the wallet has %+v", len(all), got)
	}
	return w
}

// fireTimers acts on all that is due. One deadline may change the order of the steps, and so bring up another.
func (w *busyWallet) fireTimers() {
	for range judge.MaxSearchCredit / judge.TurnWork * 2 {
		due, _ := w.shard.Due(w.Now, 1)
		if len(due) == 0 {
			return
		}
		w.Do(due[0].Command())
	}
	w.Error("the timers do not come to rest")
}

func (w *busyWallet) reasons() (list []string) {
	v, _ := w.shard.Instance(w.key)
	for _, d := range v.PossibleDeviations() {
		list = append(list, d.Reason)
	}
	return list
}

// misjudged compares the accused steps with the wrong ones. For a lost update, the step that it overwrites may be blamed, or one that
// is close to either. So may the step that was committed after such a one, although another may have an earlier event time.
func (w *busyWallet) misjudged(steps []busy.Step) (list []string) {
	const closely = 100 * time.Millisecond
	var accused []time.Time
	v, _ := w.shard.Instance(w.key)
	for _, seq := range v.InOrder() {
		if st, _ := v.Step(seq); st.Conformance == conformance.Forbidden {
			accused = append(accused, st.EventTime)
		}
	}
	unexplained := slices.Clone(accused)
	steps = slices.SortedFunc(slices.Values(steps), func(a, b busy.Step) int { return a.At.Compare(b.At) })
	for i, st := range steps {
		if !st.Wrong {
			continue
		}
		until := steps[len(steps)-1].At
		if next := slices.IndexFunc(steps, func(o busy.Step) bool { return o.At.Sub(st.At) > closely }); next >= 0 {
			until = slices.MinFunc(steps[next:], func(a, b busy.Step) int { return a.Committed.Compare(b.Committed) }).At
		}
		isNear := func(at time.Time) bool { return steps[i-1].At.Sub(at) <= closely && !at.After(until) }
		if !slices.ContainsFunc(accused, isNear) {
			list = append(list, fmt.Sprint("no deviation at ", st.At))
		}
		unexplained = slices.DeleteFunc(unexplained, isNear)
	}
	for _, at := range unexplained {
		list = append(list, fmt.Sprint("a false accusation at ", at, ", of ", accused))
	}
	return list
}

// add changes a number in the data of a step.
func add(st busy.Step, field string, more int) {
	n, _ := strconv.Atoi(st.Data[field])
	st.Data[field] = strconv.Itoa(n + more)
}

// nthWithdrawal returns the withdrawal that has the n-th earliest time, from the end if n is negative.
func nthWithdrawal(steps []busy.Step, n int) busy.Step {
	list := slices.DeleteFunc(slices.Clone(steps), func(st busy.Step) bool { return st.Action != "withdraw" })
	slices.SortFunc(list, func(a, b busy.Step) int { return a.At.Compare(b.At) })
	return list[(n+len(list))%len(list)]
}

func TestABusyWalletIsJudgedByWhatItDid(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name, yaml string
		traffic    busy.Traffic
		// exact is set if nothing may be in doubt.
		exact bool
	}{
		{"true times", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8}, true},
		{"true times and few amounts", busy.Balances, busy.Traffic{Steps: 150, PerSecond: 100, Writers: 4, Amounts: 3}, true},
		{"times that are taken late", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8, Lag: 30 * ms}, false},
		{"late times and few amounts", busy.Balances, busy.Traffic{Steps: 150, PerSecond: 100, Writers: 4, Lag: 30 * ms, Amounts: 3}, false},
		{"late steps that overlap for ever", busy.Balances, busy.Traffic{Steps: 400, PerSecond: 50, Writers: 8, Gathering: 500 * ms}, true},
		{"steps that pass hundreds", busy.Balances, busy.Traffic{Steps: 450, PerSecond: 200, Writers: 2, Gathering: 1500 * ms}, true},
		{"late steps, late times and few amounts", busy.Balances, busy.Traffic{Steps: 200, PerSecond: 100, Writers: 8, Lag: 50 * ms, Gathering: 400 * ms, Amounts: 2}, false},
		{"a crowd", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 300, Writers: 16, Lag: 50 * ms, Gathering: 400 * ms}, false},
		{"wrong balances", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8, Lag: 10 * ms, WrongEvery: 70}, false},
		{"lost updates", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8, Lag: 10 * ms, LostEvery: 99}, false},
		{"many lost updates", busy.Balances, busy.Traffic{Steps: 200, PerSecond: 20, Writers: 8, Lag: 10 * ms, LostEvery: 10}, false},
		{"sums", coveredWallet, busy.Traffic{Steps: 200, PerSecond: 200, Writers: 8, Lag: 10 * ms}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for n := range seed.Range(long.Pick(1, 10)) {
				var steps []busy.Step
				w := playTraffic(t, tt.yaml, func(began time.Time) []busy.Step {
					steps = tt.traffic.Draw(n, began)
					return steps
				})
				if wrong := w.misjudged(steps); len(wrong) > 0 || tt.exact && w.outcome().OrderUnknown {
					t.Errorf("seed %d: %q, with the possible deviations %q", n, wrong, w.reasons())
				}
			}
		})
	}
}

// In this traffic, a fault is among the first of the recent steps, and the step that explains it is no longer among them.
func TestAnEarlyRivalKeepsAFaultOpen(t *testing.T) {
	traffic := busy.Traffic{Steps: 300, PerSecond: 300, Writers: 16, Lag: 50 * time.Millisecond, Gathering: 400 * time.Millisecond}
	w := playTraffic(t, busy.Balances, func(began time.Time) []busy.Step { return traffic.Draw(47000000, began) })
	if got := w.outcome(); got.Findings > 0 {
		t.Errorf("a correct wallet has %+v", got)
	}
}

// The steps of eight writers have too many orders. A sum that is too high in each of them needs no search.
func TestASearchThatGivesUpAccusesNobody(t *testing.T) {
	const credit = 1_000_000_000
	traffic := busy.Traffic{Steps: 200, PerSecond: 200, Writers: 8}
	// drain leaves only withdrawals of 1, of which the last few are not covered.
	drain := func(uncovered int) func([]busy.Step) {
		return func(steps []busy.Step) {
			for i := range steps[1:] {
				steps[1+i].Action, steps[1+i].Data["amount"] = "withdraw", "1"
			}
			add(nthWithdrawal(steps, 0), "amount", credit-traffic.Steps+uncovered)
		}
	}
	for _, tt := range []struct {
		name    string
		change  func([]busy.Step)
		accused bool
		reasons []string
	}{
		{"all is covered", drain(0), false, nil},
		{"another step could be the uncovered one", drain(1), false, []string{possible.SearchLimit}},
		{"some are uncovered in each order", drain(60), true, []string{possible.SearchLimit}},
		{"one step takes far too much", func(steps []busy.Step) { add(nthWithdrawal(steps, -1), "amount", 2*credit) }, true, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := playTraffic(t, coveredWallet, func(began time.Time) []busy.Step {
				steps := traffic.Draw(1, began)
				tt.change(steps)
				return steps
			})
			got := w.outcome()
			inDoubt := len(tt.reasons) > 0
			if got.Findings > 0 != tt.accused || got.OrderUnknown != inDoubt || !slices.Equal(w.reasons(), tt.reasons) {
				t.Errorf("got %+v with the possible deviations %q, want accused=%t and %q", got, w.reasons(), tt.accused, tt.reasons)
			}
		})
	}
}

// In another order, another step has taken the lock, or the lock is free and a step is forbidden. No order is correct.
func TestALockThatIsNeverReleasedIsNotFine(t *testing.T) {
	const lock = `name: wallet
model: specification
transitions: [[new, open, free], [free, lock, held], [held, unlock, free]]
timeouts: {held: 3s}
`
	for n := range seed.Range(long.Pick(4, 40)) {
		random := rand.New(rand.NewPCG(n, 0))
		w := playTraffic(t, lock, func(began time.Time) []busy.Step {
			steps := busy.Traffic{Steps: 41, PerSecond: 100, Writers: 8}.Draw(n, began)
			slices.SortFunc(steps, func(a, b busy.Step) int { return a.At.Compare(b.At) })
			for i := range steps[1:] {
				st := &steps[1+i]
				st.Action = [...]string{"lock", "unlock"}[i%2]
				st.At = st.At.Add(time.Duration(random.Int64N(int64(20 * time.Millisecond))))
				st.Arrives = st.At
			}
			slices.SortStableFunc(steps, func(a, b busy.Step) int { return a.Arrives.Compare(b.Arrives) })
			return steps
		})
		v, _ := w.shard.Instance(w.key)
		if !v.Overdue() && v.Conformance != conformance.Forbidden && !slices.Contains(w.reasons(), possible.SearchLimit) {
			t.Errorf("seed %d: the lock is %s, with the possible deviations %q", n, v.State, w.reasons())
		}
	}
}
