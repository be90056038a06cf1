//go:build e2e && linux

package e2e

import (
	"fmt"
	"math/rand/v2"
)

const shopTables = `
create table orders (id bigint primary key, status text not null, total numeric not null);
create table payments (id bigint primary key, order_id bigint references orders deferrable initially deferred,
	status text not null, amount numeric not null);
create table refunds (id bigint primary key, payment_id bigint references payments deferrable initially deferred,
	status text not null, amount numeric not null);
create table parcels (id bigint primary key, status text not null);
create table order_parcels (order_id bigint references orders deferrable initially deferred,
	parcel_id bigint references parcels deferrable initially deferred, primary key (order_id, parcel_id));
create index on payments (order_id);
create index on refunds (payment_id);
create index on order_parcels (parcel_id)`

// refundedColumn stands in statements for the column of refunds that the migration renames.
const refundedColumn = "REFUNDED"

// A shopTransaction is the statements of one commit.
type shopTransaction struct {
	statements []string
	// ships is set if it may change which parcels count as shipped for which orders.
	ships bool
	// parks is set if the rest of the story waits until the writers are told to finish.
	parks bool
}

// A story is what happens to an order: transactions in their order, and then stories that race with each other.
type story struct {
	*storyteller
	transactions []shopTransaction
	races        []*story
	// open is set while the last transaction takes more statements.
	open bool
}

// A storyteller makes up stories. Each run of len(plots) stories, counted from the first, has every plot.
type storyteller struct {
	*rand.Rand
	lastID int
	deck   []int
}

func (t *storyteller) next() *story {
	if len(t.deck) == 0 {
		t.deck = t.Perm(len(plots))
	}
	s := &story{storyteller: t}
	plots[t.deck[0]](s, 20*(2+t.IntN(20)))
	t.deck = t.deck[1:]
	return s
}

func (t *storyteller) id() int {
	t.lastID++
	return t.lastID
}

func (t *storyteller) oneIn(n int) bool { return t.IntN(n) == 0 }

// plots has those that show habits first, and then those with planted bugs.
var plots = []func(s *story, total int){
	func(s *story, total int) { // two payments, two parcels, and a part of each payment back
		order := s.placed(total)
		first, second := s.captured(order, total/2), s.captured(order, total/2)
		s.set("orders", order, "paid")
		s.shipped(order)
		s.shipped(order)
		s.set("orders", order, "completed")
		s.refunded(first, total/4)
		refund := s.refunded(second, total/2)
		s.commit()
		s.do("update refunds set %s = %d where id = %d", refundedColumn, total/4, refund)
		s.rekey("payments", first, "order_id", order)
	},
	func(s *story, total int) { // rows that never counted are deleted
		order := s.placed(total)
		failed := s.child("payments", "order_id", order, "pending", total, "failed")
		s.do("delete from payments where id = %d", failed)
		payment := s.captured(order, total)
		s.set("orders", order, "paid")
		s.do("delete from refunds where id = %d", s.child("refunds", "payment_id", payment, "requested", total, "declined"))
		s.set("orders", order, "cancelled")
		s.refunded(payment, total)
	},
	func(s *story, total int) { // a payment is booked on another order first, and one parcel serves both
		other, order := s.placed(total), s.placed(total)
		payment := s.captured(other, total)
		s.do("update payments set order_id = %d where id = %d", order, payment)
		s.captured(other, total)
		s.set("orders", order, "paid")
		s.set("orders", other, "paid")
		s.link(other, s.shipped(order))
	},
	func(s *story, total int) { // rows that have counted are deleted
		order, payment := s.paid(total)
		parcel := s.shipped(order)
		s.ship("delete from order_parcels where parcel_id = %d; delete from parcels where id = %[1]d", parcel)
		s.do("delete from payments where id = %d", s.captured(order, total/2))
		refund := s.refunded(payment, total)
		s.commit()
		s.do("delete from refunds where id = %d", refund)
		s.refunded(payment, total)
	},
	func(s *story, total int) { // deleted rows are still in the totals after all events of the test
		order := s.placed(total)
		deleted, kept := s.captured(order, total/2), s.captured(order, total/2)
		refund := s.refunded(kept, total/4)
		s.commit()
		s.do("delete from payments where id = %d; delete from refunds where id = %d", deleted, refund)
		s.park()
		s.set("orders", order, "paid")
		s.refunded(kept, total/4)
	},
	func(s *story, total int) { // a key stays empty for a while
		order := s.placed(total)
		payment := s.captured(order, total)
		s.commit()
		s.do("update payments set order_id = null where id = %d", payment)
		for range 5 {
			s.commit()
			s.save("orders", order)
		}
		s.do("update payments set order_id = %d where id = %d", order, payment)
		s.set("orders", order, "paid")
	},
	func(s *story, total int) { // an import writes children before their parents
		order, payment, refund, parcel := s.id(), s.id(), s.id(), s.id()
		inserts := []string{
			fmt.Sprintf("insert into payments values (%d, %d, 'pending', %d)", payment, order, total),
			fmt.Sprintf("insert into refunds values (%d, %d, '%s', %d)", refund, payment, []string{"requested", "settled"}[s.IntN(2)], total/2),
			fmt.Sprintf("insert into parcels values (%d, '%s')", parcel, []string{"packed", "shipped"}[s.IntN(2)]),
			fmt.Sprintf("insert into order_parcels values (%d, %d)", order, parcel),
		}
		s.Shuffle(len(inserts), func(i, j int) { inserts[i], inserts[j] = inserts[j], inserts[i] })
		s.ship("%s; %s; %s; %s; update payments set status = 'captured' where id = %d; insert into orders values (%d, 'cart', %d)",
			inserts[0], inserts[1], inserts[2], inserts[3], payment, order, total)
		s.set("orders", order, "placed")
		s.set("orders", order, "paid")
		s.ship("update parcels set status = 'shipped' where id = %d", parcel)
		s.set("refunds", refund, "settled")
	},

	func(s *story, total int) { // an excessive refund
		_, payment := s.paid(total)
		s.refunded(payment, total+1)
	},
	func(s *story, total int) { // a refund that is too much for its payment, but not for the order
		order := s.placed(total)
		s.captured(order, total/2)
		s.refunded(s.captured(order, total/2), total)
	},
	func(s *story, total int) { // two writers refund the same payment
		order, payment := s.paid(total)
		for range 2 {
			writer := s.race()
			writer.refunded(payment, total)
			writer.rekey("payments", payment, "order_id", order)
		}
	},
	func(s *story, total int) { // a parcel for a cancelled order
		order, _ := s.paid(total)
		s.set("orders", order, "cancelled")
		s.shipped(order)
	},
	func(s *story, total int) { // one writer cancels while another ships
		order, _ := s.paid(total)
		s.race().shipped(order)
		writer := s.race()
		for range s.IntN(4) {
			writer.save("orders", order)
		}
		writer.set("orders", order, "cancelled")
	},
	func(s *story, total int) { // a parcel too many
		order, _ := s.paid(total)
		for range 3 {
			s.race().shipped(order)
		}
	},
	func(s *story, total int) { // forbidden changes of a status
		order := s.placed(total)
		s.set("payments", s.child("payments", "order_id", order, "pending", total, "failed"), "captured")
		s.set("orders", order, "cancelled")
		s.set("orders", order, "placed")
		s.set("orders", order, "paid")
	},
	func(s *story, total int) { // an order counts as paid before the rest has come
		order := s.placed(total)
		s.captured(order, total-1)
		s.set("orders", order, "paid")
		s.captured(order, 1)
	},
}

// add adds statements to the open transaction, which may then end.
func (s *story) add(ships bool, statements string) {
	if !s.open {
		s.transactions = append(s.transactions, shopTransaction{})
	}
	last := &s.transactions[len(s.transactions)-1]
	last.statements, last.ships = append(last.statements, statements), last.ships || ships
	s.open = s.oneIn(2)
}

func (s *story) do(format string, args ...any)   { s.add(false, fmt.Sprintf(format, args...)) }
func (s *story) ship(format string, args ...any) { s.add(true, fmt.Sprintf(format, args...)) }
func (s *story) commit()                         { s.open = false }

func (s *story) park() {
	s.commit()
	s.transactions[len(s.transactions)-1].parks = true
}

func (s *story) race() *story {
	s.races = append(s.races, &story{storyteller: s.storyteller})
	return s.races[len(s.races)-1]
}

// save writes a row as it is.
func (s *story) save(table string, id int) {
	s.do("update %s set status = status where id = %d", table, id)
}

func (s *story) set(table string, id int, status string) {
	if s.oneIn(8) {
		s.do("savepoint attempt; update %s set status = 'undone' where id = %d; rollback to attempt", table, id)
	}
	s.do("update %s set status = '%s' where id = %d", table, status, id)
	if s.oneIn(3) {
		s.save(table, id)
	}
}

// rekey empties a key, and fills it again.
func (s *story) rekey(table string, id int, key string, parent int) {
	s.commit()
	s.do("update %s set %s = null where id = %d", table, key, id)
	s.do("update %s set %s = %d where id = %d", table, key, parent, id)
}

// child inserts a row, and changes its status. Its key is there from the start, or is filled before or after that change.
func (s *story) child(table, key string, parent int, first string, amount int, status string) int {
	id, filled := s.id(), s.IntN(3)
	fill := func() { s.do("update %s set %s = %d where id = %d", table, key, parent, id) }
	if filled == 0 {
		s.do("insert into %s values (%d, %d, '%s', %d)", table, id, parent, first, amount)
	} else {
		s.do("insert into %s values (%d, null, '%s', %d)", table, id, first, amount)
	}
	if filled == 1 {
		fill()
	}
	s.set(table, id, status)
	if filled == 2 {
		fill()
	}
	if s.oneIn(4) {
		s.rekey(table, id, key, parent)
	}
	return id
}

func (s *story) placed(total int) int {
	order := s.id()
	s.do("insert into orders values (%d, 'cart', %d)", order, total)
	s.set("orders", order, "placed")
	return order
}

func (s *story) captured(order, amount int) int {
	return s.child("payments", "order_id", order, "pending", amount, "captured")
}

func (s *story) paid(total int) (order, payment int) {
	order = s.placed(total)
	payment = s.captured(order, total)
	s.set("orders", order, "paid")
	return order, payment
}

func (s *story) refunded(payment, amount int) int {
	if !s.oneIn(4) {
		return s.child("refunds", "payment_id", payment, "requested", amount, "settled")
	}
	refund := s.id()
	s.do("insert into refunds values (%d, %d, 'settled', 0); update refunds set %s = %d where id = %[1]d", refund, payment, refundedColumn, amount)
	return refund
}

func (s *story) link(order, parcel int) {
	s.ship("insert into order_parcels values (%d, %d)", order, parcel)
}

// shipped ships a parcel, which gets its link before its insertion, after it, or when it has left.
func (s *story) shipped(order int) int {
	parcel, linked := s.id(), s.IntN(3)
	if linked == 0 {
		s.do("insert into order_parcels values (%d, %d); insert into parcels values (%[2]d, 'packed')", order, parcel)
	} else {
		s.do("insert into parcels values (%d, 'packed')", parcel)
	}
	if linked == 1 {
		s.link(order, parcel)
	}
	s.ship("update parcels set status = 'shipped' where id = %d", parcel)
	if linked == 2 {
		s.link(order, parcel)
	}
	if s.oneIn(2) {
		s.save("parcels", parcel)
	}
	switch s.IntN(3) {
	case 0:
		s.commit()
		s.do("delete from order_parcels where parcel_id = %d; insert into order_parcels values (%d, %[1]d)", parcel, order)
	case 1:
		s.commit()
		s.ship("delete from order_parcels where parcel_id = %d", parcel)
		s.link(order, parcel)
	}
	return parcel
}
