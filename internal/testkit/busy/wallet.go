package busy

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// gathering is how long a writer gathers steps before it sends them.
	gathering = 20 * time.Millisecond
	// leastGap is the time for which a writer holds the lock of the wallet.
	leastGap = 200 * time.Microsecond
)

// Step is a step as a writer reports it.
type Step struct {
	Action string
	Data   map[string]string
	Sender *typesv1.Sender
	// At is the event time, and Arrives when the step reaches Spex.
	At, Arrives time.Time
	// Committed is the true time of a step that Traffic has drawn. Its event time may be later.
	Committed time.Time
	// Wrong is set if the step is a fault in every order, with a rare exception: a lost update is none if the last steps restore the
	// balance that it has read, and the step that it overwrites may have come after them.
	Wrong bool
}

// wallet is the system that Spex watches.
type wallet struct {
	random *rand.Rand
	// now is the time of the last commit.
	now time.Time
	// cents is the balance. Amounts are multiples of 100 and a mistake adds 1, so no other order explains a mistake.
	cents int
	// before is the balance before the last commit.
	before int
	turns  int
}

func newWallet(seed uint64, began time.Time) *wallet {
	return &wallet{random: rand.New(rand.NewPCG(seed, 0)), now: began, cents: 100_000_000}
}

func sender(writer int) *typesv1.Sender {
	return &typesv1.Sender{Service: "payments", Release: "1.0.0", Replica: fmt.Sprint("payments-", writer)}
}

// open returns the first step, well apart from the beginning and from the next step.
func (w *wallet) open() []Step {
	const apart = 2 * time.Second
	at := w.now.Add(apart)
	w.now = at.Add(apart)
	return []Step{{Action: "open", Data: map[string]string{"balance": strconv.Itoa(w.cents)}, Sender: sender(0), At: at, Arrives: at.Add(gathering)}}
}

// inTurn returns a step of the next of eight writers. Such steps are close in time, but arrive in order.
func (w *wallet) inTurn(action string, data map[string]string) Step {
	w.now = w.now.Add(50 * time.Millisecond)
	w.turns++
	return Step{Action: action, Data: data, Sender: sender(w.turns % 8), At: w.now, Arrives: w.now.Add(gathering)}
}

// Traffic describes deposits and withdrawals at random times.
type Traffic struct {
	Steps, PerSecond, Writers int
	// Amounts is how many different amounts there are, and Gathering how long a writer gathers steps. 0 stands for the usual value.
	Amounts   int
	Gathering time.Duration
	// Lag is the longest time from a commit until its writer reads the clock.
	Lag time.Duration
	// One step in WrongEvery has a wrong balance, and one in LostEvery overwrites the step before it. Either may be 0.
	WrongEvery, LostEvery int
}

// Draw returns the steps of a wallet that began at a time, in the order of their arrival. The first one opens it.
func (t Traffic) Draw(seed uint64, began time.Time) []Step {
	w := newWallet(seed, began)
	return append(w.open(), w.trade(t)...)
}

// writer is a process that reports one step before it commits the next.
type writer struct {
	// reported is the event time of its last step, and sends when that step leaves.
	reported, sends time.Time
}

// trade returns the steps of some traffic in the order of their arrival.
func (w *wallet) trade(t Traffic) []Step {
	writers := make([]writer, t.Writers)
	steps := make([]Step, t.Steps)
	meanGap := time.Second / time.Duration(t.PerSecond)
	for i := range steps {
		w.now = w.now.Add(leastGap + time.Duration(w.random.ExpFloat64()*float64(meanGap-leastGap)))
		n := w.idleWriter(writers)
		step := w.commit(t, i)
		step.Sender = sender(n)
		step.Committed = w.now
		step.At = w.now.Add(time.Duration(w.random.Float64() * float64(t.Lag))).Truncate(time.Microsecond)
		writers[n].reported = step.At
		if writers[n].sends.Before(step.At) {
			writers[n].sends = step.At.Add(cmp.Or(t.Gathering, gathering))
		}
		step.Arrives = writers[n].sends
		steps[i] = step
	}
	slices.SortStableFunc(steps, func(a, b Step) int { return a.Arrives.Compare(b.Arrives) })
	return steps
}

// idleWriter draws a writer that has reported its last step. If there is none, time passes.
func (w *wallet) idleWriter(writers []writer) int {
	for {
		for _, n := range w.random.Perm(len(writers)) {
			if writers[n].reported.Before(w.now) {
				return n
			}
		}
		w.now = w.now.Add(leastGap)
	}
}

// commit changes the balance, and returns the step i of some traffic without a sender and times.
func (w *wallet) commit(t Traffic, i int) Step {
	wrong := t.WrongEvery > 0 && i%t.WrongEvery == 0
	loses := t.LostEvery > 0 && i%t.LostEvery == t.LostEvery-1
	if loses {
		w.cents = w.before
	}
	w.before = w.cents
	amount := 100 * (1 + w.random.IntN(cmp.Or(t.Amounts, 999)))
	action, change := "deposit", amount
	if w.random.IntN(2) == 0 {
		action, change = "withdraw", -amount
	}
	w.cents += change
	if wrong {
		w.cents++
	}
	return Step{Action: action, Data: map[string]string{"amount": strconv.Itoa(amount), "balance": strconv.Itoa(w.cents)}, Wrong: wrong || loses}
}
