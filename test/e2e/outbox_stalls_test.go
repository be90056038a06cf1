//go:build e2e && linux

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// envWith returns the environment of a relay that has its own way to the database.
func (s *outboxScene) envWith(url string) []string {
	return append(slices.Clone(s.spex.env), "DATABASE_URL="+url)
}

// startRelayBehind starts a relay whose connections pass two functions of intercept, without TLS.
func (s *outboxScene) startRelayBehind(login string, requests, responses func(to, from net.Conn)) outboxRelay {
	addr := s.addr
	proxy := s.intercept(s.Context(), func() string { return addr }, requests, responses)
	url := fmt.Sprintf(s.pick("postgres://%s@%s/%s?sslmode=disable", "mysql://%s@%s/%s?ssl-mode=DISABLED"), login, proxy, s.name)
	return s.startIngest(s.envWith(url), "--outbox", "spex_outbox")
}

// wantUntil checks again and again that something holds.
func (s *outboxScene) wantUntil(end time.Time, what string, holds func() bool) {
	s.Helper()
	for ; time.Now().Before(end); wait(200 * time.Millisecond) {
		if !holds() {
			s.Errorf("it does not hold that %s, %s before the end", what, time.Until(end).Round(time.Second))
			return
		}
	}
}

func (s *outboxScene) awaitWarning(relay outboxRelay, word string) {
	s.Helper()
	warning := regexp.MustCompile("WARN.*" + word)
	s.await(fmt.Sprintf("%s to log %s", relay.name, warning), func() bool { return warning.MatchString(s.logOf(relay)) })
}

// wantRelieved starts a copy with a direct connection, which must deliver the waiting orders and keep the lease for a later one.
func (s *outboxScene) wantRelieved(ids ...string) {
	s.Helper()
	direct := s.startRelay()
	s.deliver()
	s.deliver(orderRows("later")...)
	s.awaitMetric(direct, "standby", 0)
	s.awaitReadyz(direct, http.StatusOK)
	s.wantShipped(append(ids, "later")...)
	s.awaitAllChecked()
}

// stalledRelay: the network loses each response that has a step. The relay can renew its lease, and count the rows.
func (s *outboxScene) stalledRelay() {
	var stalls atomic.Bool
	stalled := s.startRelayBehind("relay:secret", pass, func(to, from net.Conn) {
		defer to.Close()
		for buffer := make([]byte, 1<<16); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			if stalls.Load() && bytes.Contains(buffer[:n], []byte(`{"id":"stalled-`)) {
				_, _ = io.Copy(io.Discard, from)
				return
			}
			_, _ = to.Write(buffer[:n]) // the other direction notices the end of the connection
		}
	})
	s.deliver(orderRows("a")...)
	s.awaitReadyz(stalled, http.StatusOK)
	stalls.Store(true)
	s.insert(orderRows("stalled-1")...)
	s.awaitReadyz(stalled, http.StatusServiceUnavailable)
	s.awaitWarning(stalled, "")
	s.insert(orderRows("stalled-2")...)
	s.await("the lag to grow", func() bool { return stalled.metric("lag_records") >= 6 })
	s.wantUntil(time.Now().Add(15*time.Second), "the relay is not ready", func() bool { return stalled.readyz() != http.StatusOK })
	s.wantRelieved("a", "stalled-1", "stalled-2")
}

// lockedOutbox: a transaction has locked all rows, so that the relay's statements hang.
func (s *outboxScene) lockedOutbox() {
	relay := s.startRelay()
	s.deliver(orderRows("a")...)
	tx, err := s.db.BeginTx(s.Context(), nil)
	s.must(err)
	_, err = tx.Exec("update spex_outbox set refused = 'locked' where n = -1")
	s.must(err)
	s.insert(orderRows("b")...)
	s.awaitReadyz(relay, http.StatusServiceUnavailable)
	s.awaitWarning(relay, "look for a lock")
	s.must(tx.Rollback())
	s.deliver()
	s.awaitReadyz(relay, http.StatusOK)
	s.wantShipped("a", "b")
}

// wantLeaseKept starts a standby, and watches the holder for longer than a relay may stall.
func (s *outboxScene) wantLeaseKept(holder outboxRelay) {
	s.Helper()
	standby := s.startRelay()
	s.awaitMetric(standby, "standby", 1)
	s.awaitReadyz(holder, http.StatusOK)
	s.wantUntil(time.Now().Add(70*time.Second), "the holder is ready", func() bool { return holder.readyz() == http.StatusOK })
	if log := s.logOf(standby); strings.Contains(log, "delivering the outbox") {
		s.Errorf("the standby has taken the lease:\n%s", log)
	}
}

// idleRelay: the table has only a refused row, and the rows of an open transaction.
func (s *outboxScene) idleRelay() {
	holder := s.startRelay()
	s.deliver(append(orderRows("a"), beginRow("unknown", "refused"))...)
	tx := s.uncommitted(orderRows("b")...)
	s.wantLeaseKept(holder)
	s.must(tx.Commit())
	s.deliver()
	s.wantShipped("a", "b")
}

// relayOfWaitingRows: the beginning of an order lies in an outbox whose relay is down.
func (s *outboxScene) relayOfWaitingRows() {
	orders := s.stoppedOutbox()
	holder := s.startRelay()
	s.awaitSources(2)
	orders.insert(beginRow("order", "a"))
	s.insert(payRow("a"), shipRow("a"))
	s.wantLeaseKept(holder)
	if n := s.count(waitingRows); n != 2 {
		s.Errorf("%d rows wait, want 2", n)
	}
	s.startRelayAt(orders)
	s.awaitDrained(orders)
	s.wantShipped("a")
}

// The replica is a second behind. The proxy uses it from the start, or once the relay holds the lease.
func TestOutboxBehindAProxyThatSplitsReads(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	for _, name := range []string{"read-only/from-the-start", "read-only/later", "writable/from-the-start", "writable/later"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newOutboxScene(t, startPrimary(t, "mariadb"))
			s.must(s.script(s.name, "create user proxied; grant select, insert, update, delete on spex_outbox to proxied"))
			replica := s.startReplica()
			s.must(replica.script(s.name, "stop slave; change master to master_delay = 1; start slave"))
			s.must(replica.script(s.name, fmt.Sprint("set global read_only = ", strings.HasPrefix(name, "read-only"))))
			proxy := &readSplitter{replica: replica.addr}
			proxy.on.Store(strings.HasSuffix(name, "from-the-start"))
			relay := s.startRelayBehind("proxied", proxy.route, pass)
			if !proxy.on.Load() {
				s.deliver(orderRows("before")...)
				s.awaitReadyz(relay, http.StatusOK)
				proxy.on.Store(true)
			}
			s.insert(orderRows("a", "b")...)
			s.awaitWarning(relay, "primary")
			s.awaitReadyz(relay, http.StatusServiceUnavailable)
			s.wantUntil(time.Now().Add(15*time.Second), "the relay is not ready", func() bool { return relay.readyz() != http.StatusOK })
			s.wantRelieved("a", "b")
		})
	}
}

// A readSplitter is a proxy for MySQL that sends each plain SELECT outside a transaction to a replica. The login and each SET go to both
// servers, so the user must have no password.
type readSplitter struct {
	replica string
	on      atomic.Bool
}

var (
	lockingRead     = regexp.MustCompile(`for update|for share|share mode`)
	transactionEdge = regexp.MustCompile(`^(begin|start|commit|rollback)`)
)

// route passes the requests of one connection on, and the responses of the replica back.
func (r *readSplitter) route(primary, client net.Conn) {
	defer primary.Close()
	replica, err := net.Dial("tcp", r.replica)
	if err != nil {
		return
	}
	var answering sync.WaitGroup
	defer answering.Wait()
	defer replica.Close()
	var unwanted atomic.Int64 // the number of packets of the replica that repeat those of the primary
	unwanted.Store(1)         // the greeting
	answering.Go(func() {
		for packet := range mysqlPackets(replica) {
			if unwanted.Load() > 0 {
				unwanted.Add(-1)
			} else {
				_, _ = client.Write(packet) // a failed write ends the loop of the requests too
			}
		}
	})
	inTransaction := false
	for packet := range mysqlPackets(client) {
		isLogin, query := packet[3] != 0, strings.ToLower(string(packet[min(5, len(packet)):]))
		if isLogin || strings.HasPrefix(query, "set") {
			unwanted.Add(1)
			_, _ = replica.Write(packet)
		}
		if edge := transactionEdge.FindString(query); edge != "" {
			inTransaction = edge == "begin" || edge == "start"
		}
		isPlainRead := strings.HasPrefix(query, "select") && !inTransaction && !lockingRead.MatchString(query)
		if isPlainRead && r.on.Load() {
			_, _ = replica.Write(packet)
		} else {
			_, _ = primary.Write(packet)
		}
	}
}

// mysqlPackets yields each packet with its header: three bytes of length, and its number within the exchange.
func mysqlPackets(from io.Reader) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for {
			packet := make([]byte, 4)
			if _, err := io.ReadFull(from, packet); err != nil {
				return
			}
			packet = append(packet, make([]byte, int(packet[0])|int(packet[1])<<8|int(packet[2])<<16)...)
			if _, err := io.ReadFull(from, packet[4:]); err != nil || !yield(packet) {
				return
			}
		}
	}
}
