//go:build e2e && linux

package e2e

import (
	"fmt"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/spexio/spex/client"
)

// firstDaySpec has a cycle, so that a busy order never ends. Any step that is lost or counted twice is forbidden.
const firstDaySpec = `{name: order, model: specification,
transitions: [[cart, checkout, pending], [pending, hold, held], [held, release, cart], [pending, pay, paid], [paid, ship, shipped]],
rules: [{name: soon, action: pay, expect: [ship], within: 1d}]}`

var firstDayCycle = []struct{ action, to string }{{"checkout", "pending"}, {"hold", "held"}, {"release", "cart"}}

// firstDay follows docs/outbox.md#adopt-existing-orders while the shop takes steps.
func (s *outboxScene) firstDay() {
	const workers, resting = 4, 300
	const stuck, paidTwice, neverPaid, correct = 1001, 1002, 1003, 1004
	applyText(s.T, s.spex, firstDaySpec)
	now := s.pick("(clock_timestamp() at time zone 'UTC')", "utc_timestamp(6)")
	s.exec("create table orders (id int primary key, status varchar(10), updated_at " + s.pick("timestamp", "datetime(6)") + ")")
	var old []string
	add := func(id int, status string, hours int) {
		old = append(old, fmt.Sprintf("(%d, '%s', %s - interval '%d' hour)", id, status, now, hours))
	}
	for id := range resting + workers {
		add(id, "cart", 1)
	}
	add(stuck, "paid", 25)
	add(paidTwice, "paid", 1)
	add(neverPaid, "pending", 1)
	add(correct, "paid", 23)
	s.exec("insert into orders values " + strings.Join(old, ", "))

	take := func(id int, action, to string, reports bool) error {
		tx, err := s.db.BeginTx(s.Context(), nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		_, err = tx.Exec(fmt.Sprintf("update orders set status = '%s', updated_at = %s where id = %d", to, now, id))
		if err == nil && reports {
			_, err = tx.Exec(s.service.insertStatement(), fmt.Sprintf(`{"id":"order-%d","action":%q}`, id, action))
		}
		if err != nil {
			return err
		}
		return tx.Commit()
	}
	var adopted atomic.Bool
	var replaced atomic.Int64
	traffic, running := errgroup.WithContext(s.Context())
	for worker := range workers {
		traffic.Go(func() error {
			const duringDeployment = 10
			for i, left := 0, 5; left > 0; i++ {
				if i == duringDeployment {
					replaced.Add(1)
				}
				step, onOldReplica := firstDayCycle[i%len(firstDayCycle)], i < duringDeployment && i%2 == 1
				if err := take(resting+worker, step.action, step.to, !onOldReplica); err != nil {
					return err
				}
				if adopted.Load() {
					left--
				}
			}
			return nil
		})
	}
	s.await("the deployment", func() bool { return replaced.Load() == workers || running.Err() != nil })
	recipe := manualExample(s.T, "outbox.md", s.pick("Snapshots in PostgreSQL", "Snapshots in MySQL and MariaDB"), "sql")
	for range shortOr(1, 2) { // it may be run again
		s.must(s.script(s.name, recipe))
	}
	adopted.Store(true)
	s.must(traffic.Wait())
	s.must(take(paidTwice, "pay", "paid", true))
	s.must(take(neverPaid, "ship", "shipped", true))
	s.must(take(correct, "ship", "shipped", true))

	s.startRelay()
	s.deliver()
	s.await("the planted faults", func() bool { return s.accusations() >= 3 })
	listed := s.spex.startSpex("deviations").wait()
	for _, id := range []int{stuck, paidTwice, neverPaid} {
		s.wantResult(listed, 0, fmt.Sprint("order-", id))
	}
	s.wantAccusations(3)
	s.wantKept()
	s.awaitAllChecked()
	inSpex := map[string]bool{}
	for in, err := range s.client.List(s.Context(), client.ListFilter{}) {
		s.must(err)
		inSpex[in.GetId()+" "+in.GetState()] = true
	}
	for _, order := range s.column(fmt.Sprint("select concat('order-', id, ' ', status) from orders where id <> ", neverPaid)) {
		if !inSpex[order] {
			s.Errorf("Spex lacks %s", order)
		}
	}
	if s.script(s.name, recipe) == nil {
		s.Errorf("the script runs on a table that a relay reads, and would delete its waiting steps")
	}
}
