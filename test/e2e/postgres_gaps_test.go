//go:build e2e && linux

package e2e

import (
	"syscall"
	"testing"
)

func TestPostgresRemembersItsTablesInSpex(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	const step = "{spec: order, id: e.after.id, state: e.after.status}"
	d.setUpOrders(map[string]string{"one.yaml": step})
	d.write("two.yaml", "name: jobs\nsource: {postgres: {tables: [orders, more]}}\nsteps: ["+step+"]")
	ingest := d.shell("spex ingest one.yaml")
	d.settle()
	ingest.end(syscall.SIGKILL)

	d.sql("update orders set status = 'paid' where id = 1; update orders set status = 'shipped' where id = 1")
	d.sql("create table more (id int primary key, status text); insert into more values (7, 'paid'); alter publication spex_jobs add table more")
	ingest = d.shell("spex ingest two.yaml")
	d.wantHistories("map[1:[unpaid paid shipped] 2:[unpaid] 3:[unpaid] 7:[paid]]")
	ingest.end(syscall.SIGTERM)

	d.finish("spex ingest release jobs", 0)
	d.sql("alter table orders alter status type text using case id when 2 then 'paid' else status end")
	ingest = d.shell("spex ingest two.yaml")
	d.wantHistories("map[1:[unpaid paid shipped] 2:[unpaid paid] 3:[unpaid] 7:[paid]]")
	ingest.end(syscall.SIGKILL)
	d.awaitListed("The last gap: column status of public.orders was altered and the table rewritten")
}
