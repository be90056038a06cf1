//go:build e2e && linux

package e2e

import (
	"cmp"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// leaseSpec describes the lease of a copier, which runs for years.
const leaseSpec = `
name: lease
transitions:
  - [active, pause, paused]
  - [paused, resume, active]
  - [active, end, ended]
  - {action: [pay, refund, read, complain, repair], in: [active]}
data: {month: text, amount: number, rate: number, pages: number, promised: duration}
rules:
  - {name: paid-once, action: pay, per: [month], require: count.pay == 0}
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
  - {name: forward, action: read, require: '!has(last.pages) || data.pages >= last.pages'}
  - {name: agreed, action: pay, require: data.amount <= meta.rate}
  - {name: repaired, action: complain, expect: [repair], within: data.promised}
`

// nextLeaseSpec allows a surcharge, limits refunds more tightly, and has a new rule that counts the steps of the past.
var nextLeaseSpec = strings.NewReplacer("meta.rate", "meta.rate + 5", "sum.pay.amount", "sum.pay.amount * 0.5").Replace(leaseSpec) +
	"  - {name: refunded-once, action: refund, per: [month], require: count.refund == 0}\n"

// TestAnAdoptedSystemIsGreenUntilItHasBugs: a correct system needs one mark for its adoption, and that mark hides no later bug.
func TestAnAdoptedSystemIsGreenUntilItHasBugs(t *testing.T) {
	t.Parallel()
	ways := map[string]func(*testing.T, *servers) leaseReporter{"client": newLeaseClient, "outbox": newLeaseOutbox}
	for name, newReporter := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := &leasing{T: t, inbox: &inbox{}}
			receiver := httptest.NewServer(l.inbox)
			t.Cleanup(receiver.Close)
			l.spex = startServers(t, 1, "--shards", "2", "--notify-url", receiver.URL)
			l.settleWithin("1s")
			applyText(t, l.spex, leaseSpec)
			l.leaseReporter = newReporter(t, l.spex)

			l.adopt()
			l.overtake()
			l.rollOut()
			l.restart()
			l.plantBugs()
			l.wantOneAdoption()
		})
	}
}

// A leasing is a company that leases copiers, with its Spex and its webhook. The leases "old-…" began before Spex came.
type leasing struct {
	*testing.T
	leaseReporter
	spex  *servers
	inbox *inbox
	// running has the leases that take steps each month, and month counts the months.
	running []string
	month   int
	// refunds counts the refunds of payments from before Spex, and adoption is the id of the entry of the adoption.
	refunds  int
	adoption string
}

// oldLeases are all active at first.
var oldLeases = []string{
	"old-busy", "old-busy-too", "old-broken", "old-after-mark", "old-after-mark-too", "old-in-rollout", "old-after-rollout",
	"old-after-restart", "old-renamed", "old-refunded-1", "old-refunded-2", "old-refunded-3", "old-refunded-4",
}

func (l *leasing) adopt() {
	l.meet(oldLeases)
	l.take("old-broken", "repair") // the complaint came before Spex
	l.passMonth("old-busy", "old-busy-too", "old-broken", "new-first")
	l.refundAnUnseenPayment()

	look := l.look()
	l.wantGate("the adoption", look, 1)
	if got := look.failing(); !slices.Equal(got, []string{"adoption"}) {
		l.Fatalf("the adoption is listed as %q, want one entry:\n%s", got, look.text)
	}
	waitUntil(l.T, "the notification of the adoption", outboxPatience, func() bool { return len(l.inbox.all()) > 0 })
	l.adoption = look.ids()["adoption"]
	l.spex.spex("deviations", "mark", "fixed", l.adoption)
	l.wantGreen("the mark")

	l.passMonth("old-after-mark", "old-after-mark-too", "new-after-mark")
	l.refundAnUnseenPayment()
	l.wantGreen("a month with leases that have woken")
}

// refundAnUnseenPayment refunds a payment from before Spex, of a lease that has taken no step since.
func (l *leasing) refundAnUnseenPayment() {
	l.refunds++
	l.take(fmt.Sprint("old-refunded-", l.refunds), "refund", "month=0", "amount=10")
}

// overtake lets refunds arrive before the payments that cover them.
func (l *leasing) overtake() {
	l.settleWithin("4m") // a moment may be long on a busy machine
	for _, id := range []string{"old-busy", "new-first"} {
		var arrivals []func()
		for _, month := range []string{"advance-1", "advance-2", "advance-3", "advance-4", "advance-5"} {
			arrivals = append(arrivals, l.takeSlowly(id, "pay", "month="+month, "amount=40"))
		}
		l.take(id, "refund", "month=advance-1", "amount=100")
		l.deliver()
		if !strings.Contains(l.spex.spex("instance", "list", "--where", "size(possible_deviations) + size(broken_rules) > 0"), id+" ") {
			l.Fatalf("the refund of %s has not overtaken its payments", id)
		}
		for _, arrive := range arrivals {
			arrive()
		}
		l.deliver()
	}
	l.settleWithin("1s")
	l.wantGreen("steps that were overtaken")
}

func (l *leasing) rollOut() {
	file := filepath.Join(l.TempDir(), "lease.yaml")
	if err := os.WriteFile(file, []byte(nextLeaseSpec), 0o600); err != nil {
		l.Fatal(err)
	}
	l.spex.spex("spec", "apply", file)
	l.wantGreen("the new file")
	l.passMonth("old-in-rollout", "new-in-rollout")
	l.refundAnUnseenPayment()
	l.wantGreen("a month after the new file")

	l.passMonth("old-after-rollout", "new-after-rollout")
	l.take("old-busy", "pay", "month=surcharged", "amount=45")
	l.wantGreen("a month with the new rules")
}

// restart kills Spex, and replaces the reporter while the steps of a month wait.
func (l *leasing) restart() {
	node := l.spex.nodes[0]
	l.spex.kill(node)
	l.passMonth("old-after-restart", "new-after-restart")
	l.replace()
	l.spex.start(node)
	l.spex.awaitReady(node, time.Minute)
	l.wantGreen("the restarts")

	l.passMonth()
	l.take("old-broken", "end")
	l.refundAnUnseenPayment()
	l.wantGreen("a month after the restarts")
}

// plantBugs plants one bug after the other, and leaves each open.
func (l *leasing) plantBugs() {
	bugs := []struct {
		name  string
		plant func()
		// entry is what the bug adds to the list, and notification the kind of the message about it.
		entry, notification string
	}{
		{"a renamed field in a new lease", func() { l.take("new-first", "pay", "month=renamed", "total=40") },
			"rule_unchecked agreed", "not_checked"},
		{"a renamed field in adopted leases", func() { l.take("old-renamed", "read", "counter=9000") },
			"rule_unchecked forward", "not_checked"},
		{"a missing key", func() { l.take("old-after-mark", "pay", "amount=40") },
			"rule_unchecked paid-once", "not_checked"},
		{"a malformed amount", func() { l.take("old-busy-too", "refund", "month=malformed", "amount=1,50") },
			"rule_unchecked covered", "not_checked"},
		{"an excess refund in a new lease", func() { l.take("new-after-mark", "refund", "month=excess", "amount=4000") },
			"rule_broken covered", "rule_broken"},
		{"a double payment in an adopted lease", func() { l.take("old-busy", "pay", "month=1", "amount=40") },
			"rule_broken paid-once", "rule_broken"},
		{"a forbidden step", func() { l.take("old-in-rollout", "resume") },
			"step resume", "deviation"},
		{"a missed deadline", func() { l.missDeadline("old-after-rollout") },
			"rule_overdue repaired", "rule_overdue"},
	}
	var entries []string
	unheard := map[string]string{} // the name of each bug, by the kind of its message and the id of its entry
	for _, bug := range bugs {
		bug.plant()
		look := l.look()
		l.wantGate(bug.name, look, 1)
		entries = append(entries, bug.entry)
		slices.Sort(entries)
		if got := look.failing(); !slices.Equal(got, entries) {
			l.Fatalf("after %s, the gate fails for %q, want %q:\n%s", bug.name, got, entries, look.text)
		}
		unheard[bug.notification+" "+look.ids()[bug.entry]] = bug.name
	}

	subject := func(m message) string { return m.Type[strings.LastIndex(m.Type, ".")+1:] + " " + m.Data.Deviation }
	planted := maps.Clone(unheard)
	defer func() {
		for _, name := range unheard {
			l.Errorf("no notification names %s: %+v", name, l.inbox.all())
		}
	}()
	waitUntil(l.T, "the notifications", outboxPatience, func() bool {
		for _, m := range l.inbox.all() {
			delete(unheard, subject(m))
		}
		return len(unheard) == 0
	})
	for _, m := range l.inbox.all()[1:] { // the first is about the adoption
		if planted[subject(m)] == "" {
			l.Errorf("a notification names no planted bug: %+v", m)
		}
	}
}

// wantOneAdoption checks that the entry of the adoption is still marked, and counts each old lease once.
func (l *leasing) wantOneAdoption() {
	var counts []int
	for _, entry := range l.list().Marked {
		if entry.Kind == "adoption" {
			counts = append(counts, entry.Count)
		}
	}
	if !slices.Equal(counts, []int{len(oldLeases)}) {
		l.Errorf("the marked adoptions count %d instances, want one that counts %d", counts, len(oldLeases))
	}
}

func (l *leasing) missDeadline(id string) {
	l.take(id, "complain", "promised=1s")
	l.deliver()
	waitUntil(l.T, "the deadline to pass", outboxPatience, func() bool { return l.list().ids()["rule_overdue repaired"] != "" })
}

// passMonth takes the correct steps of one month in all running leases. Further leases run from this month on.
func (l *leasing) passMonth(further ...string) {
	for _, id := range further {
		if !isOldLease(id) {
			l.begin(id)
		}
	}
	l.running = append(l.running, further...)
	l.month++
	month := fmt.Sprint("month=", l.month)
	for _, id := range l.running {
		l.take(id, "read", fmt.Sprint("pages=", 1000*l.month))
		l.take(id, "pay", month, "amount=40")
		l.take(id, "complain", "promised=1h")
		l.take(id, "pause")
		l.take(id, "resume")
		l.take(id, "repair")
		l.take(id, "refund", month, "amount=2.50")
	}
}

// take reports a step. Each field is NAME=VALUE.
func (l *leasing) take(id, action string, fields ...string) { l.takeSlowly(id, action, fields...)() }

// takeSlowly takes a step, which stays on its way to Spex until the caller lets it arrive.
func (l *leasing) takeSlowly(id, action string, fields ...string) (arrive func()) {
	data := map[string]string{}
	for _, field := range fields {
		name, value, _ := strings.Cut(field, "=")
		data[name] = value
	}
	return l.report(id, action, client.WithData(data))
}

func (l *leasing) settleWithin(d string) {
	l.spex.spex("cluster", "settings", "--set", "settle_time="+d)
}

// A leaseList is the output of `spex deviations --summary -o json`.
type leaseList struct {
	Deviations []struct {
		ID, Kind   string
		Fails      bool
		Rule       struct{ Name string }
		Transition struct{ Action string }
	}
	BlindSpots []struct {
		ID, Kind, Rule string
		Possible       *struct{ Kind, Rule string }
		Note           bool
	} `json:"blind_spots"`
	Marked []struct {
		Kind  string
		Count int
	} `json:"marked_blind_spots"`

	text string
	// status is the exit status of the command.
	status int
}

// ids returns the id of each entry that fails the gate, by its kind and its rule or action. An entry that repeats another gets a "+".
func (list leaseList) ids() map[string]string {
	ids := map[string]string{}
	add := func(id string, words ...string) {
		name := strings.TrimSpace(strings.Join(words, " "))
		for ids[name] != "" {
			name += "+"
		}
		ids[name] = id
	}
	for _, d := range list.Deviations {
		if d.Fails {
			add(d.ID, d.Kind, cmp.Or(d.Rule.Name, d.Transition.Action))
		}
	}
	for _, b := range list.BlindSpots {
		switch {
		case b.Note, b.Kind == "unsettled": // a gate that fails anyway does not wait
		case b.Possible != nil:
			add(b.ID, "possible", b.Possible.Kind, b.Possible.Rule)
		default:
			add(b.ID, b.Kind, b.Rule)
		}
	}
	return ids
}

func (list leaseList) failing() []string { return slices.Sorted(maps.Keys(list.ids())) }

func (l *leasing) decodeList(r result) leaseList {
	l.Helper()
	if r.code > 1 {
		l.Fatalf("spex deviations: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	list := decode[leaseList](l.T, r.stdout)
	list.text, list.status = r.stdout+r.stderr, r.code
	return list
}

func (l *leasing) startList(flags ...string) *command {
	return l.spex.startSpex(append([]string{"deviations", "--summary", "-o", "json", "--timeout", "1m"}, flags...)...)
}

// list returns the list as it is at this moment, with the findings that have not settled.
func (l *leasing) list() leaseList {
	l.Helper()
	return l.decodeList(l.startList().wait())
}

// look delivers all steps, and asks the gate once.
func (l *leasing) look() leaseList {
	l.Helper()
	l.deliver()
	return l.decodeList(l.startList("--fail-on-deviation").wait())
}

func (l *leasing) wantGate(after string, look leaseList, status int) {
	l.Helper()
	if look.status != status {
		l.Fatalf("after %s, the gate exits with %d, want %d; it fails for %q:\n%s", after, look.status, status, look.failing(), look.text)
	}
}

func (l *leasing) wantGreen(after string) {
	l.Helper()
	l.wantGate(after, l.look(), 0)
	if messages := l.inbox.all(); len(messages) != 1 || messages[0].Data.Deviation != l.adoption {
		l.Fatalf("after %s, a correct system has caused these notifications, want one for its adoption: %+v", after, messages)
	}
}
