package order

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file simulates a system with a running balance, a stock of each article, and reviews. The system knows which of its steps is
// wrong, so the oracle needs no code of Spex.

// The rules of a wallet.
const (
	adds     = "adds"
	costs    = "costs"
	stocked  = "stocked"
	approved = "approved"
	agreed   = "agreed"
)

var walletRules = []string{adds, costs, stocked, approved, agreed}

const walletText = `name: wallet
history_limit: 100
data: {amount: number, price: number, quantity: number, balance: number, article: text, stock: number, reviewer: text, vote: text}
rules:
  - {name: adds-N, action: deposit, require: data.balance == last.balance + data.amount}
  - {name: costs-N, action: buy, require: math.abs(last.balance - data.price * data.quantity - data.balance) < 0.005}
  - {name: stocked-N, action: buy, per: [article], require: 'data.stock == (has(last.stock) ? last.stock : 0) + data.quantity'}
  - {name: approved-N, action: sign, for_every: [reviewer], require: count.approve >= count.ask}
  - {name: agreed-N, action: sign, for_every: [reviewer], require: last.vote == "yes"}
transitions:
  - [new, open, active]
  - [active, sign, signed]
  - [signed, reopen, active]
  - {action: [deposit, buy, ask, approve], in: [active, signed]}
`

// walletVersion returns a version that judges as all others do. The names of its rules end with a number, and a migration to other
// names rebuilds the rules from the history.
func walletVersion(t testing.TB, learned bool, version, names int) *typesv1.Specification {
	text := strings.ReplaceAll(walletText, "-N", fmt.Sprint("-", names)) + fmt.Sprintf("description: version %d\n", version)
	if learned {
		text += "model: learned\n"
	}
	s, err := compile.Parse("wallet", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	def, err := compile.Specification(s.Proto())
	if err != nil {
		t.Fatal(err)
	}
	return def
}

// walletPause is the time between two events, which is beyond the tolerance of the clocks.
const walletPause = 4 * time.Second

// personal is in each value that an erasure has to remove.
const personal = "personal-"

// A wallet is one instance of the system. It counts money in cents.
type wallet struct {
	dice    dice
	state   string
	balance int
	stock   map[string]int
	// pending has the reviewers who were asked, and have not approved since.
	pending []string

	log []*event
	// balances has the balance after each event.
	balances []string
	// wrong is the one event that breaks rules, or nil. broken has these rules.
	wrong  *event
	broken []string
}

// drawWallet lets a wallet live. Every other one makes a mistake, and goes on from its wrong value. If adjusts is set, its balance also
// changes without an action.
func drawWallet(d dice, start time.Time, adjusts bool) *wallet {
	w := &wallet{dice: d, state: "new", stock: map[string]int{}}
	w.log, w.balances = []*event{{state: w.state, happened: start, stamp: start}}, []string{""}
	w.state, w.balance = "active", d.between(0, 100_000)
	w.add("open", map[string]string{"balance": money(w.balance)})

	steps := d.between(6, 18)
	errsFrom := pick(d, steps, d.between(2, steps-1))
	for len(w.log) < steps {
		errs := w.wrong == nil && len(w.log) >= errsFrom
		switch d.IntN(9) {
		case 0, 1:
			w.deposit(errs)
		case 2, 3:
			w.buy(errs)
		case 4, 5:
			w.review()
		case 6, 7:
			w.signOrReopen(errs)
		case 8:
			if adjusts {
				w.balance += d.between(1, 9999)
				w.add("", map[string]string{"balance": money(w.balance)})
			}
		}
	}
	return w
}

func money(cents int) string { return strconv.FormatFloat(float64(cents)/100, 'f', 2, 64) }

// add logs an event that has led to the present state, and the rules that it breaks.
func (w *wallet) add(action string, data map[string]string, broken ...string) {
	at := w.log[len(w.log)-1].happened.Add(walletPause)
	e := &event{number: len(w.log), action: action, state: w.state, data: data, happened: at, stamp: at}
	e.data["event"] = strconv.Itoa(e.number)
	w.log, w.balances = append(w.log, e), append(w.balances, money(w.balance))
	if len(broken) > 0 {
		w.wrong, w.broken = e, broken
	}
}

// mistake returns an error that no correct steps add up to, so that no missing step makes it look right.
func (w *wallet) mistake() int { return w.dice.between(1_000_000, 2_000_000) }

func (w *wallet) deposit(errs bool) {
	amount := w.dice.between(1, 9999)
	w.balance += amount
	var broken []string
	if errs {
		w.balance, broken = w.balance+w.mistake(), []string{adds}
	}
	w.add("deposit", map[string]string{"amount": money(amount), "balance": money(w.balance)}, broken...)
}

func (w *wallet) buy(errs bool) {
	article, price, quantity := personal+pick(w.dice, "ink", "pen"), w.dice.between(1, 999), w.dice.between(1, 9)
	w.balance -= price * quantity
	w.stock[article] += quantity
	var broken []string
	switch {
	case errs && w.dice.oneIn(3):
		w.balance, broken = w.balance-w.mistake(), []string{costs}
	case errs:
		w.stock[article], broken = w.stock[article]+w.mistake(), []string{stocked}
	}
	w.add("buy", map[string]string{
		"article": article, "price": money(price), "quantity": strconv.Itoa(quantity), "stock": strconv.Itoa(w.stock[article]), "balance": money(w.balance),
	}, broken...)
}

func (w *wallet) review() {
	reviewer := personal + pick(w.dice, "ann", "bob")
	if i := slices.Index(w.pending, reviewer); i >= 0 {
		w.approve(i)
		return
	}
	w.pending = append(w.pending, reviewer)
	w.add("ask", map[string]string{"reviewer": reviewer, "vote": "open"})
}

func (w *wallet) approve(i int) {
	w.add("approve", map[string]string{"reviewer": w.pending[i], "vote": "yes"})
	w.pending = slices.Delete(w.pending, i, i+1)
}

func (w *wallet) signOrReopen(errs bool) {
	switch {
	case w.state == "signed":
		w.state = "active"
		w.add("reopen", map[string]string{})
	case len(w.pending) == 0:
		w.state = "signed"
		w.add("sign", map[string]string{})
	case errs:
		w.state = "signed"
		w.add("sign", map[string]string{}, approved, agreed)
	default:
		w.approve(0)
	}
}

// breaks reports whether an event is wrong by a rule.
func (w *wallet) breaks(number int, rule string) bool {
	return w.wrong != nil && w.wrong.number == number && slices.Contains(w.broken, rule)
}
