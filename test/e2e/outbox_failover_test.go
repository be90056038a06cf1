//go:build e2e && linux

package e2e

import (
	"bytes"
	"context"
	"encoding/csv"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestOutboxFailovers promotes asynchronous replicas of three databases under a drill. Each step has a mark, in its data and in the table of
// its service, so SQL tells which steps are lost.
func TestOutboxFailovers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"postgres/correct", "postgres/with-bug", "mariadb/correct", "mariadb/with-bug"} {
		t.Run(name, func(t *testing.T) {
			if name != "postgres/correct" {
				skipIfShort(t)
			}
			setUp, kind, _ := strings.Cut(name, "/")
			f := newFailoverDrill(t, setUp)
			r := f.run(shortOr(4, 20), kind == "with-bug")
			f.checkReport(r)
			f.payTwice()
			listed := f.compareWithTables()
			f.checkLists(r, listed)
		})
	}
}

// A failoverDrill has three Spex nodes and a shop. Its scene has no database.
type failoverDrill struct {
	*outboxScene
	shop *splitShop
	// paidTwice has the orders with the planted bug.
	paidTwice []string
}

func newFailoverDrill(t *testing.T, setUp string) *failoverDrill {
	s := &outboxScene{T: t, outboxDatabase: &outboxDatabase{tb: t}, spex: startServers(t, 3, "--shards", "2")}
	s.spex.env = []string{"SPEX_DRILL_TOKEN=a token of thirty-two characters"}
	s.client = s.spex.dial()
	withMark := bytes.Replace(outboxSpec("order", "1m"), []byte("data: {"), []byte("data: {mark: text, "), 1)
	_, err := s.client.ApplyYAML(t.Context(), "order.yaml", withMark)
	s.must(err)
	return &failoverDrill{outboxScene: s, shop: openSplitShop(s, setUp)}
}

// run returns the result of the drill, when all rows are delivered. With the bug, a new order is paid twice right after each failover.
func (f *failoverDrill) run(failovers int, withBug bool) result {
	f.buy()
	selling, stopSelling := context.WithCancel(f.Context())
	defer stopSelling()
	f.shop.working.Go(func() { f.shop.sell(selling) })

	// The test does the work of the agent, whose process only stands for the databases.
	kill, start := filepath.Join(f.spex.dir, "kill"), filepath.Join(f.spex.dir, "start")
	agent := f.startAgent("database", nil, "--isolate-command", handshake(kill), "--connect-command", handshake(start), "--", "sleep", "1h")
	drill := f.spex.startSpex("drill", "--no-load", "--agent", "database=http://"+agent.client, "-o", "json",
		"--faults", "isolate", "--count", fmt.Sprint(failovers), "--hold", "0s", "--settle", "1s")
	f.Cleanup(func() { _ = drill.cmd.Process.Kill() }) // it has ended, unless the test has failed
	for i := range failovers {
		d := f.shop.departments[(i+1)%3]
		replica := d.startReplica()
		f.during(kill, func() { f.loseCommits(d, replica, i) })
		f.during(start, func() {
			d.promote(replica)
			d.repair()
			if withBug {
				f.payTwice()
			} else {
				f.buy()
			}
		})
	}
	r := drill.wait()
	stopSelling()
	f.shop.working.Wait()
	for _, d := range f.shop.departments {
		d.deliver()
	}
	return r
}

// loseCommits cuts off the replica, and crashes the primary. However slow the machine is, the first failover loses only unread payments, and
// the next three lose stored steps.
func (f *failoverDrill) loseCommits(d *department, replica *outboxServer, failover int) {
	relayStalls, relayDies := failover%5 == 0, failover%4 == 3
	if relayStalls {
		f.must(d.relay.Signal(syscall.SIGSTOP))
	}
	d.cutOff(replica)
	if failover == 0 {
		for range 8 {
			f.shop.serve(f.shop.newOrder())
		}
	} else if failover <= 3 {
		f.buy()
		f.buy()
	}
	wait(rand.N(700 * time.Millisecond))
	f.must(d.crash())
	f.must(d.relay.Signal(syscall.SIGCONT))
	if relayDies {
		d.relay.Kill()
		f.spex.start(d.relay)
	}
}

// buy places an order, and waits until Spex has its steps.
func (f *failoverDrill) buy() {
	order := f.shop.newOrder()
	f.shop.serve(order)
	f.awaitSteps(order, 3)
}

func (f *failoverDrill) payTwice() {
	order := f.shop.newOrder()
	orders, payments, shipping := f.shop.departments[0], f.shop.departments[1], f.shop.departments[2]
	orders.take(order, 0)
	payments.take(order, 0)
	payments.take(order, 1)
	shipping.take(order, 0)
	f.awaitSteps(order, 4)
	f.paidTwice = append(f.paidTwice, fmt.Sprint(order))
}

func (f *failoverDrill) awaitSteps(order int, want uint64) {
	f.await(fmt.Sprint("the steps of order ", order), func() bool {
		resp, err := f.client.Get(f.Context(), fmt.Sprint(order))
		return err == nil && resp.GetInstance().GetSeq() >= want
	})
}

func (f *failoverDrill) checkReport(r result) {
	if r.code > 1 {
		f.Fatalf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	report := decode[drillReport](f.T, r.stdout)
	reported := report.Outside.Count
	for _, fault := range report.Faults {
		reported += fault.Deviations.Count
	}
	if want := len(f.paidTwice); reported != want || r.code != 1 { // lost commits fail the drill too
		f.Errorf("exit status %d and %d deviations, for %d double payments\n%s%s", r.code, reported, want, r.stdout, r.stderr)
	}
}

// compareWithTables checks the history, the verdict and the lost commits of each order. It returns the orders with lost commits.
func (f *failoverDrill) compareWithTables() (listed []string) {
	c := lossComparison{failoverDrill: f, kept: map[string]bool{}, harmed: map[string]bool{}, counts: map[string]int{}}
	for _, d := range f.shop.departments {
		maps.Copy(c.kept, d.keptMarks())
		for mark, order := range d.committed.Range {
			if !c.kept[mark.(string)] {
				c.harmed[fmt.Sprint(order)] = true
			}
		}
	}
	c.unseen = maps.Clone(c.kept)
	for in, err := range f.client.List(f.Context(), client.ListFilter{}) {
		f.must(err)
		c.check(in)
		if len(in.GetLostCommits()) > 0 {
			listed = append(listed, in.GetId())
		}
	}
	f.Logf("%d orders, of which %d have lost a confirmed commit, and %d were paid twice", f.shop.lastOrder.Load(), len(c.harmed), len(f.paidTwice))
	for _, what := range slices.Sorted(maps.Keys(c.counts)) {
		f.Logf("%5d %s", c.counts[what], what)
	}
	if len(c.unseen) > 0 {
		f.Errorf("Spex lacks the steps %v", slices.Sorted(maps.Keys(c.unseen)))
	}
	for _, d := range f.shop.departments {
		if c.counts[stepsLost+d.title] == 0 || c.counts[stepsRetaken+d.title] == 0 {
			f.Errorf("%s has lost no stored step, or has taken none again", d.title)
		}
	}
	if c.counts["orders lost only unread rows, and are listed as inferred"] == 0 {
		f.Error("no unread payment was inferred")
	}
	if len(listed) > len(c.harmed)*2 {
		f.Errorf("%d orders are listed, and only %d have lost a commit", len(listed), len(c.harmed))
	}
	f.wantAccusations(len(f.paidTwice))
	return listed
}

// checkLists checks that the report of the drill and the export name the listed orders, and that each outbox has its line.
func (f *failoverDrill) checkLists(drill result, listed []string) {
	type report struct {
		Lost struct{ Instances []struct{ ID string } } `json:"lost_commits"`
	}
	var reported, exported []string
	for _, in := range decode[report](f.T, drill.stdout).Lost.Instances {
		reported = append(reported, in.ID)
	}
	rows, err := csv.NewReader(strings.NewReader(f.spex.spex("outbox", "lost", "--csv"))).ReadAll()
	f.must(err)
	for _, row := range rows[1:] {
		exported = append(exported, row[0])
	}
	slices.Sort(listed)
	for where, ids := range map[string][]string{"report": reported, "export": exported} {
		slices.Sort(ids)
		if got := slices.Compact(ids); !slices.Equal(got, listed) {
			f.Errorf("the %s has the orders %v, want %v", where, got, listed)
		}
	}
	for _, d := range f.shop.departments {
		f.awaitUnchecked("lost_commit .*outbox." + d.title)
	}
}

// These counts end with the title of a department.
const stepsLost, stepsRetaken = "stored steps lost by ", "stored steps taken again by "

// A lossComparison goes through the orders that Spex has.
type lossComparison struct {
	*failoverDrill
	// kept has the marks in the tables, and unseen those of them that no history has had so far.
	kept, unseen map[string]bool
	// harmed has the orders that have lost a confirmed commit, whether a relay has read its row or not.
	harmed map[string]bool
	counts map[string]int
}

func (c lossComparison) check(in *spexv1.Instance) {
	var faults, history []string
	losers := map[string]bool{}
	for step, err := range c.client.History(c.Context(), in.GetId()) {
		c.must(err)
		mark := step.GetData()["mark"]
		title, _, _ := strings.Cut(mark, "-")
		history = append(history, fmt.Sprintf("in SQL: %t, %v", c.kept[mark], step))
		if losers[title] {
			c.counts[stepsRetaken+title]++
		}
		if !c.kept[mark] {
			losers[title] = true
			c.counts[stepsLost+title]++
		}
		if !c.kept[mark] && !listsAsLost(in, "outbox."+title, step.GetSeq()) {
			faults = append(faults, mark+" is lost and not listed")
		}
		if c.kept[mark] && !c.unseen[mark] {
			faults = append(faults, mark+" is stored twice")
		}
		delete(c.unseen, mark)
	}
	if losers[c.shop.departments[0].title] {
		c.countBeginningsAgain(in.GetId())
	}
	if accused := in.GetConformance() == client.ConformanceForbidden; accused != slices.Contains(c.paidTwice, in.GetId()) {
		faults = append(faults, "it is "+in.GetConformance())
	}
	if len(in.GetOverdueRules()) > 0 {
		faults = append(faults, "it is overdue")
	}
	if len(faults) > 0 {
		c.Errorf("order %s: %s\n%v\n%s", in.GetId(), strings.Join(faults, ", "), in, strings.Join(history, "\n"))
	}

	fate := "lost nothing"
	if len(losers) > 0 {
		fate = "lost a stored step"
	} else if c.harmed[in.GetId()] {
		fate = "lost only unread rows"
	}
	c.counts[fmt.Sprintf("orders %s, and are %s", fate, listingOf(in))]++
}

// countBeginningsAgain accounts for the rows that repeat the lost beginning of an order. They must be no steps of its history.
func (c lossComparison) countBeginningsAgain(id string) {
	orders := c.shop.departments[0]
	for key, order := range orders.committed.Range {
		mark := key.(string)
		if fmt.Sprint(order) != id || !c.kept[mark] {
			continue
		}
		if !c.unseen[mark] {
			c.Errorf("order %s: the second beginning %s is a step", id, mark)
		}
		delete(c.unseen, mark)
		c.counts[stepsRetaken+orders.title]++
	}
}

func listsAsLost(in *spexv1.Instance, source string, seq uint64) bool {
	isStep := func(step *typesv1.UndoneStep) bool { return step.GetSeq() == seq }
	return slices.ContainsFunc(in.GetLostCommits(), func(lost *typesv1.LostCommit) bool {
		return lost.GetSource() == source && slices.ContainsFunc(lost.GetSteps(), isStep)
	})
}

func listingOf(in *spexv1.Instance) string {
	listing := "not listed"
	for _, lost := range in.GetLostCommits() {
		if !lost.GetInferred() {
			return "listed"
		}
		listing = "listed as inferred"
	}
	return listing
}
