package outbox

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

// A routedConnection has one server for plain reads, and one for locking reads. It answers as for the relay's own row.
type routedConnection struct{ reader, writer, takesWrites string }

func (c routedConnection) run(_ context.Context, statement string) ([][]string, error) {
	if strings.HasSuffix(statement, "for update") {
		return [][]string{{c.writer}}, nil
	}
	return [][]string{{"holder", ownText, c.reader, "-1", c.takesWrites}}, nil
}

func (routedConnection) close() {}

// leaseAt returns a lease whose new connections are what an address leads to at that time.
func leaseAt(address *routedConnection) *lease {
	connect := func(context.Context) (connection, error) { return *address, nil }
	return &lease{session: Table{dialect: &mySQL, connect: connect}.session()}
}

func TestTheLeaseIsOnlyOnThePrimary(t *testing.T) {
	primary := routedConnection{"new", "new", "yes"}
	for name, tt := range map[string]struct {
		first routedConnection
		err   error
	}{
		"a former primary":               {routedConnection{"old", "old", "no"}, source.ErrReadOnly},
		"reads from a read-only replica": {routedConnection{"replica", "new", "no"}, source.ErrReadOnly},
		"reads from a writable replica":  {routedConnection{"replica", "new", "yes"}, errSplit},
	} {
		t.Run(name, func(t *testing.T) {
			address := tt.first
			l := leaseAt(&address)
			if _, _, err := l.read(t.Context()); !errors.Is(err, tt.err) || l.primary.Load() != nil {
				t.Errorf("the error is %v, and the primary %v", err, l.primary.Load())
			}
			address = primary
			if _, found, err := l.read(t.Context()); err != nil || !found || l.primary.Load() != "new" {
				t.Errorf("once the address is right, the error is %v, and the primary %v", err, l.primary.Load())
			}
		})
	}
}

func TestOpenConnectionsFollowTheLeaseToAnotherServer(t *testing.T) {
	address := routedConnection{"old", "old", "yes"}
	l := leaseAt(&address)
	follower := l.follower()
	for i, step := range []struct {
		// address and lease are the servers of a new connection and of the lease.
		address, lease string
		err            error
	}{{"old", "old", nil}, {"new", "old", nil}, {"new", "new", errOvertaken}, {"old", "new", errOvertaken}, {"new", "new", nil}} {
		address = routedConnection{step.address, step.address, "yes"}
		l.primary.Store(step.lease)
		if _, _, err := follower.label(t.Context()); !errors.Is(err, step.err) {
			t.Errorf("step %d gives %v, want %v", i, err, step.err)
		}
	}
}
