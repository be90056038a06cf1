//go:build e2e && linux

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// coursesSQL sells seats until the table closing has a row. With refunds, a seat also knows their sum.
const coursesSQL = `
create table seats (id serial primary key, status text not null default 'held', total int not null, amount_paid int not null default 0);
create table seat_fees (id serial primary key, seat_id int references seats, price int);
create table closing (at timestamptz);
create procedure sell(n int, refunds bool, pause float) language plpgsql as $$
declare s int;
begin
  for i in 1..n loop
    exit when exists (select from closing);
    insert into seats (total) values (40 + i) returning id into s; commit;
    update seats set status = 'paid', amount_paid = total where id = s; commit;
    if refunds and i % 3 > 0 then
      insert into refunds (seat_id, amount) values (s, (40 + i) / (i % 3));
      update seats set amount_refunded = (40 + i) / (i % 3) where id = s;
    end if;
    commit;
    perform pg_sleep(pause);
  end loop;
end $$`

// courses is a guarded application that has got refunds, and a second attach for them.
type courses struct {
	*database
	ingest *shellJob
	// apply is the command that the second attach has printed.
	apply string
}

const wholeGate = "spex deviations --fail-on-deviation"

func startCourses(t *testing.T) courses {
	c := courses{database: startDatabase(t)}
	attach := func(traffic string) string {
		c.expectRun(3, "spex attach seats --out out --amend")
		c.expectRun(0, `psql "$DATABASE_URL" -v ON_ERROR_STOP=1 -f out/prepare.sql`)
		watch := c.shell("spex attach seats --out out --amend --for 1h")
		c.await("the watch", func() bool { return strings.Contains(watch.output(), "watching seats") })
		c.sql("%s", traffic)
		c.endWatch(watch, "seat_fees")
		return watch.output()
	}
	c.sql("%s", coursesSQL)
	c.sql("call sell(10, false, 0)")
	attach("call sell(60, false, 0)")
	c.expectRun(0, "spex spec apply out/specs/*.yaml")
	c.ingest = c.shell("spex ingest out/mapping.yaml")
	c.await("ingest", func() bool { return strings.Contains(c.ingest.output(), "following changes") })
	c.cancel(-1)
	c.expectRun(0, "spex spec amend --instance seat--1")

	c.sql(`create table refunds (id serial primary key, seat_id int not null references seats, amount int not null);
		alter table seats add amount_refunded int not null default 0`)
	said := attach("call sell(60, true, 0)")
	expectParts(t, said, "+ the rows of refunds, for seat", "Do refunds stay within payments? Held")
	c.apply = regexp.MustCompile(`spex spec apply .*`).FindString(said)
	return c
}

func (c courses) cancel(id int) {
	c.sql("insert into seats (id, total) values (%d, 9)", id)
	c.sql("update seats set status = 'cancelled' where id = %d", id)
	c.awaitSlot()
}

func (c courses) awaitLine(text string, listed bool) {
	c.await(text, func() bool { return strings.Contains(c.expectRun(0, "spex deviations"), text) == listed })
}

// applyBetweenTwoChangesOfASeat creates a seat under the old mapping, and pays for it once ingest has paused.
func (c courses) applyBetweenTwoChangesOfASeat() {
	c.sql("insert into seats (id, total) values (-3, 9)")
	c.awaitSlot()
	apply := c.shell(c.apply)
	c.await("the pause", func() bool { return strings.Contains(c.ingest.output(), "paused: true") })
	c.sql("update seats set status = 'paid', amount_paid = total where id = -3")
	<-apply.done
	if !apply.cmd.ProcessState.Success() {
		c.Fatalf("%s has failed:\n%s", c.apply, apply.output())
	}
	expectParts(c.T, apply.output(), "has revision")
}

// leftByThePause finds the ids of the entries that the manual says to mark as fixed. The changes during the pause come before the
// existing rows, which bring the sums of refunds and the columns that only the new rules read.
var leftByThePause = regexp.MustCompile(`(?:without their earlier steps|all steps of some instances|` +
	`"(?:amount-paid-changed|amount-refunded-equals-refund|refunds-within-payments)" could not be checked)\s+(\w+) +open `)

func TestASecondAttachReachesIngestWhileTheApplicationWorks(t *testing.T) {
	t.Parallel()
	c := startCourses(t)
	starts := strings.Count(c.ingest.output(), "following changes")
	traffic := c.shell(`psql "$DATABASE_URL" -c 'call sell(10000, true, 0.02)'`)
	c.applyBetweenTwoChangesOfASeat()
	c.await("the new mapping", func() bool { return strings.Count(c.ingest.output(), "following changes") > starts })
	select {
	case <-traffic.done:
		t.Fatalf("the traffic has ended too early: %s", traffic.output())
	default:
	}
	c.sql("insert into closing values (now())")
	<-traffic.done
	c.cancel(-2)
	c.awaitLine("is behind", false)
	list := c.expectRun(0, "spex deviations --fail-on-deviation --fail-on-unchecked=false")
	for _, line := range leftByThePause.FindAllStringSubmatch(list, -1) {
		c.expectRun(0, "spex deviations mark fixed "+line[1])
	}
	c.sql("insert into refunds (seat_id, amount) select id, 0 from seats where status = 'paid'")
	c.awaitSlot()
	c.expectRun(0, wholeGate)

	// This seat got its whole price back before ingest read refunds.
	c.sql("insert into refunds (seat_id, amount) values (71, 1); update seats set amount_refunded = amount_refunded + 1 where id = 71")
	c.awaitSlot()
	c.expectRun(1, wholeGate, "seat-71", "refunds-within-payments")
}

func TestAMappingThatDoesNotRunIsListed(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCourses(t)
	const standsBy = "with another mapping stands by"
	standby := c.shell("spex ingest out/mapping.yaml")
	c.awaitLine(standsBy, true)
	c.expectRun(1, wholeGate)
	if err := standby.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	c.awaitLine(standsBy, false)

	c.expectRun(0, "cp out/mapping.yaml copy.yaml")
	c.expectRun(1, "spex spec apply out/specs --mapping copy.yaml", "does not pause")
	if text, _ := os.ReadFile(filepath.Join(c.home, "copy.yaml")); strings.Contains(string(text), "paused") {
		t.Error("the refused command has left the file paused")
	}

	const outdated = "the running mapping does not"
	c.expectRun(0, "spex spec apply --rollout=false out/specs", "version 3 applied")
	c.awaitLine(outdated, true)
	c.expectRun(1, wholeGate)
	c.expectRun(0, c.apply)
	c.awaitLine(outdated, false)
}
