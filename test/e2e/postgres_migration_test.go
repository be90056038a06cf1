//go:build e2e && linux

package e2e

import (
	"strings"
	"syscall"
	"testing"
)

// listWithDetails prints the list of deviations, and then the details of each entry.
const listWithDetails = `sh -c 'spex deviations; for id in $(spex deviations | grep -oE "\b[0-9a-f]{10}\b"); do spex deviations $id; done'`

// awaitListed waits until the list of deviations, or the details of an entry, have a text.
func (d *database) awaitListed(text string) {
	d.Helper()
	d.await("the list to say "+text, func() bool {
		list := d.shell(listWithDetails)
		<-list.done
		return strings.Contains(strings.Join(strings.Fields(list.output()), " "), text)
	})
}

func TestPostgresMigrationsAreNotSilent(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	const steps = `{spec: order, id: e.after.id, state: e.after.status},
  {spec: order, id: e.after.id, action: '"reprice"', when: 'e.op == "u" && e.before.amount != e.after.amount'}`
	d.setUpOrders(map[string]string{"old.yaml": steps, "new.yaml": strings.ReplaceAll(steps, "status", "state")})
	d.sql("create table archive () inherits (orders)")
	ingest := d.shell("spex ingest old.yaml")
	d.settle()
	d.awaitListed(`inherit from public.orders are not read ("public.archive")`)

	d.sql("alter table orders replica identity default; update orders set amount = 6 where id = 3")
	d.awaitListed(`old.yaml:4 needs the old value of amount, which the replica identity of public.orders lacks. 'spex ingest MAPPING --dry-run' prints the SQL`)
	<-d.shell(`spex ingest old.yaml --dry-run 2>&1 | sed -n '/^DO /,$p' | psql "$DATABASE_URL"`).done
	d.awaitListed("has read 1 record only in part")

	d.sql("alter table orders rename status to state; update orders set state = 'paid' where id = 1")
	d.awaitListed("old.yaml:3 reads the column status")
	ingest.end(syscall.SIGTERM)
	d.wantOutput(ingest, "count as not checked", "1 incomplete")
	d.shell("spex ingest new.yaml")
	d.sql("update orders set state = 'shipped' where id = 1")
	d.wantHistories("map[1:[unpaid paid shipped] 2:[unpaid] 3:[unpaid]]")
}
