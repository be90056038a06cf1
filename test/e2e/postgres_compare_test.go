//go:build e2e && linux

package e2e

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

var comparedRows = flag.Int("compared-rows", 0, "run TestPostgresCostOfComparing with so many rows")

// followShop starts ingest, and waits until it has caught up.
func (d *database) followShop(flags string) *shellJob {
	d.Helper()
	ingest := d.shell("spex ingest shop.yaml " + flags)
	d.await("ingest to follow", func() bool { return ingest.ended() || strings.Contains(ingest.output(), "following changes") })
	if ingest.ended() {
		d.Fatal(ingest.output())
	}
	return ingest
}

func TestPostgresComparisonTouchesOnlyWhatDiffers(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := openPartitionedShop(t, "default")
	d.sql(`create table orders_old partition of orders for values from (10) to (20);
		insert into orders select unnest('{1,2,3,4,5,6,11}'::int[]), 'new'; insert into payments values (110, 11, 5)`)
	d.followShop("").end(syscall.SIGTERM)

	// A program is ahead of row 1. Rows 2 and 3 lose their instances.
	d.finish("spex instance transition 1 place placed", 0)
	d.finish("spex instance delete 2", 0)
	d.finish("spex instance erase 3", 0)
	d.sql("update orders set status = 'placed' where id = 4; insert into payments values (40, 4, 5); update orders set status = 'shipped' where id = 4")
	d.sql("vacuum full orders")
	ingest := d.followShop("--compare-every 1s")
	d.await("a second comparison", func() bool { return strings.Count(ingest.output(), "found no difference") >= 2 })
	d.wantHistories("map[1:[new placed] 11:[new] 4:[new placed placed shipped] 5:[new] 6:[new]]")
	if text, unchecked := d.listed(); unchecked || strings.Contains(ingest.output(), "waiting for the source") {
		t.Fatalf("nothing has happened:\n%s\n%s", text, ingest.output())
	}
	ingest.end(syscall.SIGTERM)

	d.sql("drop table orders_old")
	ingest = d.followShop("")
	d.wantHistories("map[1:[new placed] 4:[new placed placed shipped] 5:[new] 6:[new]]")
	d.awaitListed("a partition of table public.orders was dropped")
	d.awaitListed("Existing rows of payments are in no total")
	ingest.end(syscall.SIGTERM)

	d.sql("update orders set status = 'placed' where id = 1")
	d.followShop("--compare").end(syscall.SIGTERM)
	d.sql("alter table orders_rest set unlogged")
	d.sql("update orders set status = 'placed' where id = 5")
	d.sql("alter table orders_rest set logged")
	d.followShop("")
	d.wantHistories("map[1:[new placed] 4:[new placed placed shipped] 5:[new placed] 6:[new]]")
	d.awaitListed("may have been unlogged")
	if _, flagged := d.histories(); len(flagged) > 0 {
		t.Errorf("%v are accused", flagged)
	}

	d.finish("spex ingest shop.yaml --compare-rate 999", 2, "at least 1000")
	d.finish("spex ingest shop.yaml --compare --dry-run", 2, "no instances")
}

func TestPostgresDroppedPaymentsAccuseNoOrderAfterAGap(t *testing.T) {
	t.Parallel()
	for _, audited := range []bool{true, false} {
		d := openPartitionedShop(t, "default")
		d.sql(`create table payments_old partition of payments for values from (0) to (100);
			insert into orders values (1, 'placed'), (2, 'placed'); insert into payments values (10, 1, 5)`)
		d.followShop("").end(syscall.SIGTERM)
		d.sql("drop table payments_old")
		if audited {
			d.followShop("").end(syscall.SIGTERM)
		}
		d.finish("spex ingest drop-slot shop.yaml", 0)
		ingest := d.followShop("")
		d.wantOutput(ingest, "totals are unknown after this gap")
		d.sql("update orders set status = 'shipped' where id = 1")
		d.settle()
		ingest.end(syscall.SIGTERM)

		d.followShop("--read-again")
		d.sql("update orders set status = 'shipped' where id = 2")
		d.settle()
		if _, flagged := d.histories(); fmt.Sprint(flagged) != "map[2:true]" {
			t.Errorf("audited %t: %v are accused, want only the unpaid order", audited, flagged)
		}
	}
}

func TestPostgresPaymentsThatReturnCountOnce(t *testing.T) {
	t.Parallel()
	d := openPartitionedShop(t, "default")
	d.sql("insert into orders values (1, 'placed'), (2, 'placed'); insert into payments values (10, 1, 5), (20, 2, 5)")
	ingest := d.followShop("")
	d.sql(`alter table payments detach partition payments_rest; create table payments_a partition of payments default;
		insert into payments table payments_rest`)
	d.await("the comparison", func() bool { return strings.Contains(ingest.output(), "found no difference") })

	d.sql("alter table payments detach partition payments_a; create table payments_b partition of payments default")
	d.awaitListed("a partition of table public.payments was dropped")
	d.settle()
	d.sql("insert into payments table payments_a; insert into payments values (21, 2, 5)")
	d.settle()
	if _, flagged := d.histories(); fmt.Sprint(flagged) != "map[2:true]" {
		t.Errorf("%v are accused, want only the order with a second payment", flagged)
	}
}

// TestPostgresCostOfComparing is a benchmark. It reports what ingest takes to adopt rows, and to compare them.
func TestPostgresCostOfComparing(t *testing.T) {
	if *comparedRows == 0 {
		t.Skip("nothing to test: for this benchmark, set -compared-rows")
	}
	d := openPartitionedShop(t, "default")
	d.patience = time.Hour
	d.sql("drop trigger record on orders; insert into orders select generate_series(1, %d), 'new'", *comparedRows)
	measure := func(what, flags, want string) {
		began := time.Now()
		ingest := d.followShop(flags)
		took := time.Since(began)
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", ingest.cmd.Process.Pid))
		_, line, _ := strings.Cut(string(status), "VmHWM:")
		var peak int
		if _, scanned := fmt.Sscan(line, &peak); scanned != nil {
			t.Fatal(err, scanned)
		}
		ingest.end(syscall.SIGTERM)
		d.wantOutput(ingest, want)
		used := ingest.cmd.ProcessState.UserTime() + ingest.cmd.ProcessState.SystemTime()
		t.Logf("%s %d rows: %.1f s, %.1f s of processor time, peak RSS %d MB", what, *comparedRows, took.Seconds(), used.Seconds(), peak>>10)
		if peak>>10 >= 500 {
			t.Error("want less than 500 MB")
		}
	}
	measure("adopting", "", "the existing rows are stored")
	measure("comparing", "--compare", "differing=0")
}
