package reference

import "time"

// A Specification is a file, and what its author means. Each instance begins in the state new, which the action open leaves.
type Specification struct {
	Name string
	// Text is the file without its name and its data. NewText is the file of a rollout, if there is one.
	Text, NewText string
	// Actions has those that can follow open, each as often as it should be tried. NewActions has those that NewText adds.
	Actions, NewActions []string
	// Fields has the fields that the rules read.
	Fields []string
	Start  Instance
}

// Rental has deadlines, a timeout, when, last.A.F, last.A.time, and a rollout. The key is the customer.
var Rental = Specification{
	Name: "rental",
	Text: `
transitions:
  - [new, open, idle]
  - [idle, lend, lent]
  - [lent, return, idle]
  - [idle, suspend, suspended]
  - [suspended, resume, idle]
  - {action: charge, in: [lent]}
  - {action: locate, in: [idle, lent, suspended]}
timeouts: {suspended: 90m}
rules:
  - {name: back, action: lend, expect: return, within: 3h}
  - {name: tracked, action: [lend, locate], when: state == "lent", expect: [locate, return], within: 90m}
  - {name: same, action: return, require: count.lend == 0 || data.key == last.lend.key}
  - {name: spaced, action: charge, require: count.charge == 0 || time - last.charge.time >= duration("4s")}
`,
	NewText: `
transitions:
  - [new, open, idle]
  - [idle, lend, lent]
  - [lent, return, idle]
  - [idle, suspend, suspended]
  - [suspended, unblock, idle]
  - {action: charge, in: [lent]}
  - {action: locate, in: [idle, lent, suspended]}
timeouts: {suspended: 90m}
rules:
  - {name: back, action: lend, expect: return, within: 3h}
  - {name: tracked, action: [lend, locate], when: state == "lent", expect: [locate, return], within: 90m}
  - {name: same, action: return, per: [amount], require: count.lend == 0 || data.key == last.lend.key}
  - {name: spaced, action: charge, require: count.charge == 0 || time - last.charge.time >= duration("2s")}
`,
	Actions:    []string{"lend", "lend", "return", "return", "suspend", "resume", "charge", "charge", "locate"},
	NewActions: []string{"unblock"},
	Fields:     []string{Key},
	Start:      rental{state: "new"},
}

type rental struct {
	state                    string
	back, tracked, suspended Wait
	everLent                 bool
	customer                 int
	lacksCustomer            bool
	charged                  time.Duration
	// adopted is set if the first steps are unseen, so that nobody knows whether one was a lend.
	adopted bool
	// merged is set during the rollout. Both ways are allowed then, same is suspended, and spaced is broken only if both forms are.
	merged bool
}

func (r rental) State() string { return r.state }

func (r rental) Take(st Step) (Instance, Faults) {
	c, before := check{Step: st}, r.state
	c.expire(&r.back, Overdue, "back", 0)
	c.expire(&r.tracked, Overdue, "tracked", 0)
	c.expire(&r.suspended, Timeout, "suspended", 0)
	switch st.Action {
	case Rollout:
		r.merged = true
	case "open":
		r.state, r.adopted = c.begin(r.state, "idle"), st.Hole
	case "lend":
		r.state = c.move(r.state, "lent", "idle")
		r.everLent, r.customer, r.lacksCustomer = true, st.Key, st.Lacks == Key
		c.open(&r.back, 3*time.Hour)
		c.open(&r.tracked, 90*time.Minute)
	case "return":
		r.state = c.move(r.state, "idle", "lent")
		readsKeys := !r.merged && (r.everLent || r.adopted)
		if readsKeys && c.canCheck("same", r.lacksCustomer || st.Lacks == Key) {
			c.require("same", !r.everLent || st.Key == r.customer)
		}
		r.back, r.tracked = Wait{}, Wait{}
	case "suspend":
		r.state = c.move(r.state, "suspended", "idle")
	case "resume", "unblock":
		r.state = c.move(r.state, "idle", "suspended")
	case "charge":
		c.move(r.state, "", "lent")
		since := st.Time - r.charged
		c.require("spaced", r.charged == 0 || since >= 4*time.Second || r.merged && since >= 2*time.Second)
		r.charged = st.Time
	case "locate":
		c.move(r.state, "", "idle", "lent", "suspended")
		r.tracked = Wait{}
		if r.state == "lent" {
			c.open(&r.tracked, 90*time.Minute)
		}
	}
	if r.state != "suspended" {
		r.suspended = Wait{}
	} else if before != "suspended" {
		c.open(&r.suspended, 90*time.Minute)
	}
	return r, c.faults
}

// Wallet has last.F, and a rollout that ends. Only open, deposit and withdraw have a balance.
var Wallet = Specification{
	Name: "wallet",
	Text: `
transitions:
  - [new, open, active]
  - [active, freeze, frozen]
  - [frozen, thaw, active]
  - {action: deposit, in: [active, frozen]}
  - {action: withdraw, in: [active]}
` + walletRules,
	NewText: `
transitions:
  - [new, open, active]
  - [active, freeze, frozen]
  - [frozen, thaw, active]
  - {action: deposit, in: [active]}
  - {action: withdraw, in: [active, frozen]}
` + walletRules,
	Actions: []string{"deposit", "deposit", "withdraw", "withdraw", "freeze", "thaw"},
	Fields:  []string{Amount, Balance},
	Start:   wallet{state: "new"},
}

const walletRules = `rules:
  - {name: adds, action: deposit, require: '!has(last.balance) || data.balance == last.balance + data.amount'}
  - {name: subtracts, action: withdraw, require: '!has(last.balance) || data.balance == last.balance - data.amount'}
`

type wallet struct {
	state   string
	balance int
	// hasBalance is set if a step has had a balance. That of a hole is unseen, and a malformed one is lacking.
	hasBalance, unseen, lacking bool
	// newWay is set from the beginning of the rollout on, and oldWayEnded from its end.
	newWay, oldWayEnded bool
}

func (w wallet) State() string { return w.state }

func (w wallet) Take(st Step) (Instance, Faults) {
	c := check{Step: st}
	switch st.Action {
	case Rollout:
		w.newWay = true
	case Finish:
		w.oldWayEnded = true
	case "open":
		w.state = c.begin(w.state, "active")
		w = w.withBalanceOf(st)
	case "freeze":
		w.state = c.move(w.state, "frozen", "active")
	case "thaw":
		w.state = c.move(w.state, "active", "frozen")
	case "deposit":
		c.move(w.state, "", activeOrFrozenIf(!w.oldWayEnded)...)
		w.checkBalance(&c, "adds", w.balance+st.Amount)
		w = w.withBalanceOf(st)
	case "withdraw":
		c.move(w.state, "", activeOrFrozenIf(w.newWay)...)
		w.checkBalance(&c, "subtracts", w.balance-st.Amount)
		w = w.withBalanceOf(st)
	}
	return w, c.faults
}

func (w wallet) checkBalance(c *check, rule string, want int) {
	lacksValue := w.lacking || c.Lacks == Balance || c.Lacks == Amount
	if w.hasBalance && !c.Hole && c.canCheck(rule, lacksValue) {
		c.require(rule, w.unseen || c.Balance == want)
	}
}

// withBalanceOf returns the wallet after a step that should have a balance. No rule reads the balance of open, so open may have none.
// Any other step has changed the balance, even if its report does not say how.
func (w wallet) withBalanceOf(st Step) wallet {
	if st.Lacks != Balance || st.Malformed || st.Action != "open" {
		w.balance, w.hasBalance, w.unseen, w.lacking = st.Balance, true, st.Hole, st.Lacks == Balance
	}
	return w
}

func activeOrFrozenIf(frozen bool) []string {
	if frozen {
		return []string{"active", "frozen"}
	}
	return []string{"active"}
}

// Card has sums. No amount is negative, but a booking with the key 1 is a negative term.
var Card = Specification{
	Name: "card",
	Text: `
transitions:
  - [new, open, active]
  - [active, block, blocked]
  - [blocked, unblock, active]
  - [[active, blocked], load, active]
  - {action: spend, in: [active]}
  - {action: book, in: [active, blocked]}
rules:
  - {name: covered, action: spend, require: sum.spend.amount + data.amount <= sum.load.amount}
  - {name: ceiling, action: load, require: sum.load.amount + data.amount - sum.spend.amount <= 9}
  - {name: credit, action: book, when: data.key == "0", require: 'sum(book, data.key == "0" ? data.amount : -data.amount) + data.amount <= 10'}
`,
	Actions: []string{"load", "spend", "book", "book", "block", "unblock"},
	Fields:  []string{Key, Amount},
	Start:   card{state: "new"},
}

type card struct {
	state      string
	left, debt int
	// After a hole, left may be higher or lower than it seems, and debt may be lower.
	mayBeMore, mayBeLess, mayBeRepaid bool
	// A sum that lacks a value stays unknown.
	lacksLeft, lacksDebt bool
}

func (k card) State() string { return k.state }

func (k card) Take(st Step) (Instance, Faults) {
	c := check{Step: st}
	switch st.Action {
	case "open":
		k.state = c.begin(k.state, "active")
	case "block":
		k.state = c.move(k.state, "blocked", "active")
	case "unblock":
		k.state = c.move(k.state, "active", "blocked")
	case "load":
		k.state = c.move(k.state, "active", "active", "blocked")
		k.left += st.Amount
		k.mayBeMore = k.mayBeMore || st.Hole
		k.lacksLeft = k.lacksLeft || st.Lacks == Amount
		if c.canCheck("ceiling", k.lacksLeft) {
			c.require("ceiling", k.left <= 9 || k.mayBeLess)
		}
	case "spend":
		c.move(k.state, "", "active")
		k.left -= st.Amount
		k.mayBeLess = k.mayBeLess || st.Hole
		k.lacksLeft = k.lacksLeft || st.Lacks == Amount
		if c.canCheck("covered", k.lacksLeft) {
			c.require("covered", k.left >= 0 || k.mayBeMore)
		}
	case "book":
		c.move(k.state, "", "active", "blocked")
		k.lacksDebt = k.lacksDebt || st.Lacks == Amount || st.Lacks == Key
		if st.Key == 0 || st.Lacks == Key {
			k.debt += st.Amount
			if c.canCheck("credit", k.lacksDebt) {
				c.require("credit", k.debt <= 10 || k.mayBeRepaid)
			}
		} else {
			k.debt -= st.Amount
			k.mayBeRepaid = k.mayBeRepaid || st.Hole
		}
	}
	return k, c.faults
}

// Show has counts, per and for_every. The key is a seat.
var Show = Specification{
	Name: "show",
	Text: `
transitions:
  - [new, open, selling]
  - [selling, close, closed]
  - [closed, reopen, selling]
  - {action: reserve, in: [selling]}
  - {action: release, in: [selling, closed]}
rules:
  - {name: free, action: reserve, per: [key], require: count.reserve <= count.release}
  - {name: taken, action: release, per: [key], require: count.release < count.reserve}
  - {name: released, action: reserve, per: [key], expect: release, within: 3h}
  - {name: empty, action: close, for_every: [key], require: count.release >= count.reserve}
`,
	Actions: []string{"reserve", "reserve", "release", "release", "close", "reopen"},
	Fields:  []string{Key},
	Start:   show{state: "new"},
}

// showRules all read reserve and release, so each of these steps must have its key.
var showRules = []string{"free", "taken", "released", "empty"}

type show struct {
	state    string
	held     [Keys]int
	released [Keys]Wait
}

func (s show) State() string { return s.state }

func (s show) Take(st Step) (Instance, Faults) {
	c := check{Step: st}
	for seat := range Keys {
		c.expire(&s.released[seat], Overdue, "released", seat)
	}
	switch st.Action {
	case "open":
		s.state = c.begin(s.state, "selling")
	case "reopen":
		s.state = c.move(s.state, "selling", "closed")
	case "close":
		s.state = c.move(s.state, "closed", "selling")
		c.require("empty", max(s.held[0], s.held[1]) <= 0)
	case "reserve":
		c.move(s.state, "", "selling")
		if st.Lacks == Key {
			c.leaveUnchecked(showRules...)
			break
		}
		c.require("free", s.held[st.Key] <= 0)
		s.held[st.Key]++
		c.open(&s.released[st.Key], 3*time.Hour)
	case "release":
		c.move(s.state, "", "selling", "closed")
		if st.Lacks == Key {
			c.leaveUnchecked(showRules...)
			s.released = [Keys]Wait{} // the step may have met any of them
			break
		}
		c.require("taken", s.held[st.Key] > 0)
		s.held[st.Key]--
		s.released[st.Key] = Wait{}
	}
	return s, c.faults
}

// Loan has little besides its transitions.
var Loan = Specification{
	Name: "loan",
	Text: `
transitions:
  - [new, open, idle]
  - [idle, lend, lent]
  - [lent, return, idle]
  - {action: [charge, credit, insure], in: [idle, lent]}
rules:
  - {name: covered, action: credit, require: count.credit < count.charge}
  - {name: once, action: insure, require: count.insure == 0}
  - {name: back, action: lend, expect: return, within: 90m}
`,
	Actions: []string{"lend", "return", "charge", "credit", "insure"},
	Start:   loan{state: "new"},
}

type loan struct {
	state   string
	charges int
	insured bool
	back    Wait
}

func (l loan) State() string { return l.state }

func (l loan) Take(st Step) (Instance, Faults) {
	c := check{Step: st}
	c.expire(&l.back, Overdue, "back", 0)
	switch st.Action {
	case "open":
		l.state = c.begin(l.state, "idle")
	case "lend":
		l.state = c.move(l.state, "lent", "idle")
		c.open(&l.back, 90*time.Minute)
	case "return":
		l.state, l.back = c.move(l.state, "idle", "lent"), Wait{}
	case "charge":
		c.move(l.state, "", "idle", "lent")
		l.charges++
	case "credit":
		c.move(l.state, "", "idle", "lent")
		c.require("covered", l.charges > 0)
		l.charges--
	case "insure":
		c.move(l.state, "", "idle", "lent")
		c.require("once", !l.insured)
		l.insured = true
	}
	return l, c.faults
}

// Order has states that cannot be reached again, a cycle, and branches that join.
var Order = Specification{
	Name: "order",
	Text: `
transitions:
  - [new, open, unpaid]
  - [unpaid, pay, paid]
  - [paid, ship, shipped]
  - [shipped, return, paid]
  - [shipped, deliver, delivered]
  - [unpaid, cancel, cancelled]
  - [delivered, refund, cancelled]
  - {action: note, in: any}
timeouts: {paid: 90m}
rules:
  - {name: ships, action: pay, expect: ship, within: 3h}
`,
	Actions: []string{"pay", "pay", "ship", "return", "deliver", "cancel", "refund", "note", "note"},
	Start:   order{state: "new"},
}

var orderMachine = []transition{
	{"new", "open", "unpaid"}, {"unpaid", "pay", "paid"}, {"paid", "ship", "shipped"}, {"shipped", "return", "paid"},
	{"shipped", "deliver", "delivered"}, {"unpaid", "cancel", "cancelled"}, {"delivered", "refund", "cancelled"},
}

type order struct {
	state       string
	ships, paid Wait
}

func (o order) State() string { return o.state }

func (o order) Take(st Step) (Instance, Faults) {
	c, before := check{Step: st}, o.state
	c.expire(&o.ships, Overdue, "ships", 0)
	c.expire(&o.paid, Timeout, "paid", 0)
	switch st.Action {
	case "open", "return", "deliver", "cancel", "refund":
		o.state = c.follow(orderMachine, o.state)
	case "pay":
		o.state = c.follow(orderMachine, o.state)
		if reaches(orderMachine, o.state, "paid") { // else only another forbidden step could meet the deadline
			c.open(&o.ships, 3*time.Hour)
		}
	case "ship":
		o.state, o.ships = c.follow(orderMachine, o.state), Wait{}
	}
	if o.state != "paid" {
		o.paid = Wait{}
	} else if before != "paid" {
		c.open(&o.paid, 90*time.Minute)
	}
	return o, c.faults
}
