//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
)

// The driver would log each attempt to reach a crashed server.
func init() { _ = mysql.SetLogger(&mysql.NopLogger{}) }

// A department is a service that takes one step of each order. It has its own database server, outbox and relay.
type department struct {
	*outboxScene
	title string
	// step is the JSON of its step, without the id and the data.
	step  string
	relay *node
	// primary is where the address of the database leads.
	primary atomic.Value
	// committed has the order of each mark whose commit the database has confirmed.
	committed sync.Map
	marks     atomic.Int64
}

// open starts the database and the relay. The scene has none yet.
func (d *department) open(s outboxScene, setUp string) {
	d.outboxScene = &s
	server := startPrimary(s.T, setUp)
	d.primary.Store(server.addr)
	server.addr = s.forwardTo(s.Context(), func() string { return d.primary.Load().(string) })
	s.outboxDatabase = server.newDatabase(s.T)
	s.db.SetMaxOpenConns(2)
	s.exec("create table steps (order_id int, turn int, mark varchar(30) not null, primary key (order_id, turn))")
	d.relay = &node{
		name: d.title, args: []string{"ingest", "--outbox", "spex_outbox", "--outbox-name", d.title},
		env: []string{"DATABASE_URL=" + s.relayURL, "SPEX_ADDR=" + strings.Join(s.spex.addresses(), ",")},
	}
	s.spex.start(d.relay)
	s.Cleanup(func() { d.relay.Kill() })
}

func (d *department) cutOff(replica *outboxServer) {
	d.must(replica.script(d.name, d.pick("alter system set primary_conninfo = ''; select pg_reload_conf()", "stop slave io_thread")))
}

// promote puts a replica in the place of the crashed primary.
func (d *department) promote(replica *outboxServer) {
	if d.mysql != nil {
		d.mysql.Close()
	} else {
		d.postgres.Close()
	}
	d.must(replica.script(d.name, d.pick("select pg_promote()", "stop slave; reset slave all")))
	d.outboxServer = replica
	d.primary.Store(replica.addr)
}

// take takes the step of an order, unless the table has it. A correct service has only the turn 0.
func (d *department) take(order, turn int) {
	for d.Context().Err() == nil && d.try(order, turn) != nil {
		wait(100 * time.Millisecond)
	}
}

func (d *department) try(order, turn int) error {
	tx, err := d.db.BeginTx(d.Context(), nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	var taken int
	err = tx.QueryRow(fmt.Sprintf("select count(*) from steps where order_id = %d and turn = %d", order, turn)).Scan(&taken)
	if err != nil || taken > 0 {
		return err
	}
	mark := fmt.Sprint(d.title, "-", d.marks.Add(1))
	row := fmt.Sprintf(`{"id":"%d",%s,"data":{"amount":"5","mark":%q}}`, order, d.step, mark)
	service := outboxService{Database: d.service}
	err = service.commit(tx, row, fmt.Sprintf("insert into steps values (%d, %d, '%s')", order, turn, mark))
	if err == nil {
		d.committed.Store(mark, order)
	}
	return err
}

// repair takes the undone steps again. A quarter of the lost payments stay lost.
func (d *department) repair() {
	kept := d.keptMarks()
	for mark, order := range d.committed.Range {
		staysLost := order.(int)%4 == 0 && d.title == "payments"
		if !kept[mark.(string)] && !staysLost {
			d.take(order.(int), 0)
		}
	}
}

// keptMarks returns the marks that the table has. After a failover, any query may meet a connection to the crashed primary, even if
// another one has succeeded.
func (d *department) keptMarks() map[string]bool {
	var marks []string
	d.await("the database", func() bool {
		var err error
		marks, err = d.tryColumn("select mark from steps")
		return err == nil
	})
	kept := map[string]bool{}
	for _, mark := range marks {
		kept[mark] = true
	}
	return kept
}

// A splitShop has three departments, each of which hears of the commits of the one before by a message.
type splitShop struct {
	departments [3]*department
	lastOrder   atomic.Int64
	working     sync.WaitGroup
}

func openSplitShop(s *outboxScene, setUp string) *splitShop {
	shop := &splitShop{departments: [3]*department{
		{title: "orders", step: `"spec":"order","begins":true`},
		{title: "payments", step: `"action":"pay"`},
		{title: "shipping", step: `"action":"ship"`},
	}}
	for _, d := range shop.departments {
		d.open(*s, setUp)
	}
	s.Cleanup(shop.working.Wait)
	return shop
}

func (shop *splitShop) newOrder() int { return int(shop.lastOrder.Add(1)) }

// serve leads an order through all departments.
func (shop *splitShop) serve(order int) {
	for _, d := range shop.departments {
		d.take(order, 0)
		wait(rand.N(40 * time.Millisecond))
	}
}

// sell places 20 orders a second until ctx ends.
func (shop *splitShop) sell(ctx context.Context) {
	for ctx.Err() == nil {
		shop.working.Go(func() { shop.serve(shop.newOrder()) })
		wait(50 * time.Millisecond)
	}
}
