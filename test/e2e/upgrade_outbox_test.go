//go:build e2e && linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// storedOutboxes has a directory for each release. Its README.md says how to add one.
const storedOutboxes = "testdata/outboxes"

// The rows that a release refuses: a malformed payment, a row that names no instance, and the rows of an unknown specification.
var (
	malformedPayment = rowWith(payRow("mended"), `"state":["paid"]`)
	rowsLeftRefused  = []string{malformedPayment, "no JSON", beginRow("gift", "early"), payRow("early"), shipRow("early")}
)

// TestReleasedOutboxes: the relay takes over the table that the killed relay of a release has left.
func TestReleasedOutboxes(t *testing.T) {
	t.Parallel()
	for _, setUp := range shortOr([]string{"postgres", "mariadb"}, outboxSetUps) {
		t.Run(setUp, func(t *testing.T) {
			t.Parallel()
			server := startOutboxServer(t, setUp)
			stored, _ := filepath.Glob(server.storedOutbox("*")) // the pattern is valid
			if len(stored) == 0 {
				t.Errorf("%s has no release", storedOutboxes)
			}
			for _, file := range stored {
				t.Run("stored/"+filepath.Base(filepath.Dir(file)), func(t *testing.T) {
					t.Parallel()
					takeOverStoredOutbox(t, server, file)
				})
			}
			t.Run("upgraded", func(t *testing.T) {
				t.Parallel()
				for _, old := range storingPrograms(t) {
					if hasOutbox(t, old) {
						t.Run(filepath.Base(old), func(t *testing.T) { upgradeOutbox(t, server, old) })
					}
				}
			})
		})
	}
}

// hasOutbox reports whether a release offers that command to a shell.
func hasOutbox(t *testing.T, program string) bool {
	t.Helper()
	offer := startCommand(t, program, os.Environ(), "__complete", "").wait()
	if offer.code != 0 || !strings.Contains(offer.stdout, "\nserver\t") {
		t.Fatalf("%s offers no commands: %s%s", program, offer.stdout, offer.stderr)
	}
	return strings.Contains(offer.stdout, "\noutbox\t")
}

func (s *outboxServer) storedOutbox(release string) string {
	return filepath.Join(storedOutboxes, release, s.pick("postgres.sql", "mysql.sql"))
}

// takeOverStoredOutbox needs no program of the release. Its node is new, and knows only the beginning whose row the release has deleted.
func takeOverStoredOutbox(t *testing.T, server *outboxServer, file string) {
	s := &outboxScene{T: t, outboxDatabase: server.newDatabase(t)}
	script, err := os.ReadFile(file)
	s.must(err)
	s.replaceOutbox(string(script))
	s.startSpex()
	s.applyWithoutDeadline("order")
	_, err = s.client.Init(s.Context(), "order", "mended", client.WithEventTime(time.Date(2010, 1, 1, 0, 0, 0, 0, time.UTC)))
	s.must(err)
	s.takeOver()
}

// upgradeOutbox also covers what the release has left in Spex: request ids, the mark of the refused payment, and the relay's memo.
func upgradeOutbox(t *testing.T, server *outboxServer, old string) {
	s := &outboxScene{T: t, outboxDatabase: server.newDatabase(t), program: old}
	create, err := exec.Command(old, "outbox", "sql", s.pick("postgres", "mysql")).Output()
	s.must(err)
	s.replaceOutbox(string(create))
	s.startSpex()
	s.spex.commands = old
	s.applyWithoutDeadline("order")
	s.leaveRows()

	file := s.storedOutbox(strings.TrimPrefix(filepath.Base(old), "spex-"))
	if _, err := os.Stat(file); err != nil {
		if os.Getenv("SPEX_E2E_STORE_OUTBOX") == "" {
			t.Fatalf("%v: add the release as %s/README.md says", err, storedOutboxes)
		}
		s.must(os.MkdirAll(filepath.Dir(file), 0o755))
		s.must(os.WriteFile(file, append(create, s.rowsAsSQL()...), 0o644))
	}

	s.program = binary
	s.spex.upgradeOnlyNode()
	s.takeOver()
}

func (s *outboxScene) replaceOutbox(script string) {
	s.must(s.script(s.name, "drop table spex_outbox;\n"+script+"grant select, insert, update, delete on spex_outbox to relay;"))
}

// applyWithoutDeadline applies a specification under which the age of a row does not matter.
func (s *outboxScene) applyWithoutDeadline(name string) {
	applyText(s.T, s.spex, "{name: "+name+`, model: specification, transitions: [[unpaid, pay, paid], [paid, ship, shipped]],
data: {amount: number}, rules: [{name: positive, action: pay, require: data.amount > 0}]}`)
}

// leaveRows leaves the row of a killed relay, refused rows, rows that were sent but not deleted, and rows that no relay has read.
func (s *outboxScene) leaveRows() {
	s.insert(beginRow("order", "mended"))
	s.insert(rowsLeftRefused...)
	relay := s.startRelay()
	s.deliver()
	if len(s.instance("mended").GetMissingSteps()) == 0 {
		s.Fatal("the refused payment has left no mark")
	}

	// In one transaction, the rows are pinned before the relay can delete them.
	s.exec("create table pins (n bigint, foreign key (n) references spex_outbox (n))")
	tx := s.uncommitted(beginRow("order", "sent"), payRow("sent"))
	_, err := tx.Exec("insert into pins select n from " + waitingRows)
	s.must(err)
	s.must(tx.Commit())
	s.await("the payment", func() bool { return s.instance("sent").GetState() == "paid" })
	s.spex.kill(relay.node)
	sessions := s.pick(
		"pg_stat_activity where usename = 'relay' and datname = current_database() and state = 'active'",
		"information_schema.processlist where user = 'relay' and db = database()")
	s.await("the relay's last statement to end", func() bool { return s.count(sessions) == 0 })
	s.exec("drop table pins")

	s.insert(shipRow("sent"), beginRow("order", "waits"), payRow("waits"))
	s.insert(beginRow("order", "free"), `{"id":"free","action":"pay","data":{"amount":0}}`)
}

// takeOver checks that each row of leaveRows counts once, and that the refused rows wait for their repair.
func (s *outboxScene) takeOver() {
	if n := s.count(waitingRows); n != 7 {
		s.Fatalf("%d rows wait, want 7", n)
	}
	reasons := s.wantKept(rowsLeftRefused...)
	s.spex.spex("spec", "apply", s.specFile(), "--namespace", "staging")
	stranger := s.startRelayOf("spex_outbox", "--namespace", "staging")
	s.await("a relay of another namespace to be turned away", func() bool {
		log, err := os.ReadFile(filepath.Join(s.spex.dir, stranger.name+".log"))
		s.must(err)
		return strings.Contains(string(log), "belongs to another namespace")
	})

	s.applyWithoutDeadline("gift")
	relay := s.startRelay()
	s.deliver(shipRow("waits"))
	if now := s.wantKept(rowsLeftRefused...); !slices.Equal(now, reasons) {
		s.Errorf("the reasons are %q, and were %q", now, reasons)
	}

	s.repair(malformedPayment, payRow("mended"))
	s.exec("update spex_outbox set refused = null where refused is not null")
	s.deliver()
	s.wantKept("no JSON")
	for id, want := range map[string]string{"sent": "pay ship", "waits": "pay ship", "early": "pay ship", "mended": "pay", "free": "pay!"} {
		if got := s.story(id); got != want {
			s.Errorf("%s has the steps %q, want %q", id, got, want)
		}
		if marks := s.instance(id).GetMissingSteps(); len(marks) > 0 {
			s.Errorf("%s lacks %v", id, marks)
		}
	}
	s.wantAccusations(1)
	if gaps := relay.metric("gaps_total"); gaps != 0 {
		s.Errorf("the relay counts %d gaps", gaps)
	}
}

// rowsAsSQL returns statements that fill a new table with the rows. Unlike a dump, they suit each version of a database. The rows are
// dated ten years back, so that they are old from the first run of the test on.
func (s *outboxScene) rowsAsSQL() string {
	values := s.pick(
		"quote_literal(id), quote_literal(created_at - interval '10 years'), quote_nullable(step), quote_nullable(refused)",
		"quote(id), quote(created_at - interval 10 year), quote(step), quote(refused)")
	rows := s.column("select concat_ws(', ', n, " + values + ") from spex_outbox order by n")
	sequence := s.pick("SELECT setval('spex_outbox_n_seq', max(n)) FROM spex_outbox;\n", "")
	return fmt.Sprintf("INSERT INTO spex_outbox (n, id, created_at, step, refused) VALUES\n(%s);\n%s", strings.Join(rows, "),\n("), sequence)
}
