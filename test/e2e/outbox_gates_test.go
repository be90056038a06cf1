//go:build e2e && linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// handshake returns a shell command that makes a file, and ends when somebody has removed the file.
func handshake(file string) string {
	return fmt.Sprintf("touch %q; while [ -e %[1]q ]; do sleep 0.05; done", file)
}

// during does something while the command of a handshake runs.
func (s *outboxScene) during(file string, do func()) {
	s.Helper()
	s.await(file, func() bool {
		_, err := os.Stat(file)
		return err == nil
	})
	do()
	s.must(os.Remove(file))
}

func (s *outboxScene) wantResult(r result, status int, says string) {
	s.Helper()
	if r.code != status || !strings.Contains(r.stdout+r.stderr, says) {
		s.Errorf("exit status %d, want %d and %q:\n%s%s", r.code, status, says, r.stdout, r.stderr)
	}
}

// runDev lets `spex dev` check a command that ends right after the function.
func (s *outboxScene) runDev(do func(), flags ...string) result {
	file := filepath.Join(s.TempDir(), "running")
	args := append([]string{"dev", "--spec", s.specFile(), "--outbox", "spex_outbox"}, flags...)
	dev := s.spex.startSpex(append(args, "--", "sh", "-c", handshake(file))...)
	s.during(file, do)
	return dev.wait()
}

// dev: the last commit of a test suite has a backlog. The runs follow one another on one table.
func (s *outboxScene) dev() {
	commit := func(rows ...string) func() {
		return func() { s.must(s.uncommitted(rows...).Commit()) }
	}
	s.wantResult(s.runDev(commit(append(backlogRows(700), payRow("order-699"))...)), 1, "order-699")
	s.wantResult(s.runDev(commit(orderRows("a", "b")...)), 0, "6 steps of 2 instances")
	if !s.empty() {
		s.Error("rows remain")
	}
	s.wantResult(s.runDev(commit(append(orderRows("a"), "{")...)), 1, "spex outbox refused")

	s.insert(orderRows("earlier")...)
	s.wantResult(s.spex.startSpex("dev", "--spec", s.specFile(), "--outbox", "spex_outbox", "--", "true").wait(), 3, "rows from before")
	if n := s.count(waitingRows); n != 3 {
		s.Errorf("%d of 3 earlier rows remain", n)
	}
}

// secondOutbox is the value of --outbox for the database of addDatabase.
const secondOutbox = "--outbox=spex_outbox@SHIPPING_URL"

// addDatabase returns the database of a second service.
func (s *outboxScene) addDatabase() *outboxDatabase {
	d := s.newDatabase(s.T)
	s.spex.env = append(s.spex.env, "SHIPPING_URL="+d.relayURL)
	return d
}

// devWithTwoDatabases: one service takes the payments, and the other ships at once. Each fault is the last row behind a backlog.
func (s *outboxScene) devWithTwoDatabases() {
	shipping := s.addDatabase()
	suite := func(last *outboxDatabase, rows ...string) result {
		return s.runDev(func() {
			for i := range 20 {
				id := fmt.Sprint("shared-", i)
				s.insert(beginRow("order", id), payRow(id))
				shipping.insert(shipRow(id))
			}
			s.must(last.uncommitted(append(backlogRows(300), rows...)...).Commit())
		}, secondOutbox)
	}
	s.wantResult(suite(shipping), 0, "No deviations in 960 steps of 320 instances")
	s.wantResult(suite(shipping, shipRow("shared-7")), 1, "shared-7")
	s.wantResult(suite(s.outboxDatabase, payRow("shared-8")), 1, "shared-8")

	shipping.insert(orderRows("earlier")...)
	r := s.spex.startSpex("dev", "--spec", s.specFile(), "--outbox", "spex_outbox", secondOutbox, "--", "true").wait()
	s.wantResult(r, 3, "if SHIPPING_URL names the database of your tests, run 'DELETE FROM spex_outbox'")
}

func (s *outboxScene) devWithTwoTables() {
	s.createOutbox("other")
	correct := func() { s.insert(orderRows("a")...) }
	s.wantResult(s.runDev(correct, "--outbox", "other", "--outbox", "other"), 0, "The outbox other has had no steps")
	s.wantResult(s.runDev(func() { s.insert(append(orderRows("a"), payRow("a"))...) }, "--outbox", "other"), 1, "1 deviation")
}

// devWithLateSecondDatabase: the suite creates the table in which its orders begin, so their last steps are read first.
func (s *outboxScene) devWithLateSecondDatabase() {
	second := s.addDatabase()
	second.exec("drop table spex_outbox")
	r := s.runDev(func() {
		wait(2 * time.Second)
		second.createOutbox("spex_outbox")
		second.insert(beginRow("order", "a"), payRow("a"))
		s.insert(shipRow("a"))
	}, secondOutbox)
	s.wantResult(r, 0, "No deviations in 3 steps of 1 instance")
}

// devWithUnreadSecondOutbox: the first outbox has a correct order, which must not be enough.
func (s *outboxScene) devWithUnreadSecondOutbox() {
	refused := "correct SHIPPING_URL"
	if strings.Contains(s.Name(), "pgbouncer") { // it has no code of its own for a wrong password
		refused = "SASL authentication failed"
	}
	for url, says := range map[string]string{
		strings.Replace(s.relayURL, ":secret@", ":topsecret@", 1): refused,
		s.relayURL: "another relay reads this table",
	} {
		s.spex.env = append(s.spex.env, "SHIPPING_URL="+url)
		r := s.runDev(func() { s.deliver(orderRows("a")...) }, secondOutbox)
		s.wantResult(r, 3, says)
		if strings.Contains(r.stdout+r.stderr, "secret") {
			s.Errorf("the output has a password:\n%s%s", r.stdout, r.stderr)
		}
	}
}

// devWithNewDatabase: the suite drops its database after each goroutine of the relay has used a connection.
func (s *outboxScene) devWithNewDatabase() {
	suite := func(rows ...string) result {
		return s.runDev(func() {
			s.deliver(orderRows("before")...)
			s.recreate("")
			s.createOutbox("spex_outbox")
			s.insert(rows...)
		}, "--fail-on-unchecked=false")
	}
	s.wantResult(suite(orderRows("after")...), 0, "6 steps of 2 instances")
	s.wantResult(suite(beginRow("order", "twice"), payRow("twice"), payRow("twice")), 1, "twice")
}

// devWithEmptiedOutbox: the suite deletes a double payment that the relay has not seen, or rolls back all its steps.
func (s *outboxScene) devWithEmptiedOutbox() {
	r := s.runDev(func() {
		s.deliver(orderRows("a")...)
		tx := s.uncommitted(payRow("a"))
		_, err := tx.Exec("delete from spex_outbox")
		s.must(err)
		s.must(tx.Commit())
	})
	s.wantResult(r, 1, "gap")

	r = s.runDev(func() { s.must(s.uncommitted(orderRows("a")...).Rollback()) })
	s.wantResult(r, 1, "Tests that roll back")
}

// longTransaction is longer than Spex waits before it lists a source as behind.
const longTransaction = 13 * time.Second

func (s *outboxScene) commitSlowly(rows ...string) {
	tx := s.uncommitted(rows...)
	wait(longTransaction)
	s.must(tx.Commit())
}

// devAfterLongTransaction: the rows are old when the command ends, but nothing keeps the relay from them.
func (s *outboxScene) devAfterLongTransaction() {
	r := s.runDev(func() { s.commitSlowly(backlogRows(300)...) })
	s.wantResult(r, 0, "900 steps of 300 instances")
}

// devWithRowsLeft: the relay loses its rights before the last row.
func (s *outboxScene) devWithRowsLeft() {
	r := s.runDev(func() {
		s.deliver(orderRows("a")...)
		s.exec("revoke select on spex_outbox from relay")
		s.insert(payRow("a"))
	})
	if r.code == 0 || !strings.Contains(r.stdout+r.stderr, "outbox") {
		s.Errorf("exit status %d, want a failure that names the outbox:\n%s%s", r.code, r.stdout, r.stderr)
	}
}

// drillWaits: a double payment is committed during a fault, and is still in the table when the drill would end.
func (s *outboxScene) drillWaits() {
	relay := s.startRelay()
	s.deliver(orderRows("a")...)
	dir := s.TempDir()
	begins, ends := filepath.Join(dir, "begins"), filepath.Join(dir, "ends")
	agent := s.startAgent("shop", nil, "--isolate-command", handshake(begins), "--connect-command", handshake(ends), "--", "sleep", "600")
	drill := s.spex.startSpex("drill", "--no-load", "--agent", "shop=http://"+agent.client, "-o", "json",
		"--faults", "isolate", "--count", "1", "--hold", "0s", "--settle", "1s")
	s.during(begins, func() { s.must(relay.Signal(syscall.SIGSTOP)) })
	s.during(ends, func() { s.insert(payRow("a")) })
	wait(500 * time.Millisecond)
	s.insert(orderRows("b")...)
	wait(2 * time.Second)
	s.must(relay.Signal(syscall.SIGCONT))
	r := drill.wait()
	faults := decode[drillReport](s.T, r.stdout).Faults
	if r.code != 1 || len(faults) != 1 || faults[0].Deviations.Count != 1 {
		s.Errorf("exit status %d, want 1 and a deviation during the fault:\n%s%s", r.code, r.stdout, r.stderr)
	}
}

// gateWaits: a gate starts right after the late commit of a double payment.
func (s *outboxScene) gateWaits() {
	s.startRelay()
	s.deliver(orderRows("a")...)
	s.spex.spex("deviations", "--fail-on-deviation", "--fail-on-unchecked")
	s.commitSlowly(append(backlogRows(700), payRow("order-699"))...)
	s.wantResult(s.spex.startSpex("deviations", "--fail-on-deviation").wait(), 1, "order-699")
}

// rolloutWaits: a step of the old code is still in the table when the rollout is to finish.
func (s *outboxScene) rolloutWaits() {
	s.startRelay()
	s.deliver(beginRow("order", "a"), payRow("a"))
	packing := strings.Replace(string(outboxSpec("order", "1h")), "[paid, ship,", "[paid, pack, packed], [packed, ship,", 1)
	file := filepath.Join(s.TempDir(), "order.yaml")
	s.must(os.WriteFile(file, []byte(packing), 0o600))
	s.spex.spex("spec", "apply", "--rollout", file)
	tx := s.uncommitted(shipRow("a"))
	finish := s.spex.startSpex("spec", "rollout", "finish", "order")
	wait(3 * time.Second)
	s.must(tx.Commit())
	s.wantResult(finish.wait(), 0, "order")
	s.deliver()
	s.wantShipped("a")
}
