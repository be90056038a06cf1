package outbox

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
)

// A frailConnection answers some statements as MySQL does for an empty outbox, and is then dead.
type frailConnection struct{ answers int }

func (c *frailConnection) run(_ context.Context, statement string) ([][]string, error) {
	c.answers--
	switch {
	case c.answers < 0:
		return nil, io.EOF
	case strings.HasPrefix(statement, "set "):
		return nil, nil
	}
	return [][]string{{"1700000000000000", "", "", "", "", "", "", ""}}, nil
}

func (*frailConnection) close() {}

// frailSession takes the number of answers of each connection.
func frailSession(answers ...int) *session {
	s := Table{dialect: &mySQL}.session()
	s.connect = func(context.Context) (connection, error) { return &frailConnection{answers[s.connections]}, nil }
	return s
}

func TestOnlyAStatementOnAUsedConnectionIsRepeated(t *testing.T) {
	s := frailSession(2, 1, 0, 0, 1)
	for i, want := range []struct {
		connections uint64
		err         error
	}{{1, nil}, {1, nil}, {2, nil}, {3, io.EOF}, {4, io.EOF}, {5, nil}} {
		_, err := s.run(t.Context(), "select")
		if !errors.Is(err, want.err) || s.connections != want.connections {
			t.Errorf("statement %d gives %v after %d connections, want %+v", i, err, s.connections, want)
		}
	}
}

func TestNoWatermarkComesFromAConnectionThatMissesOpenTransactions(t *testing.T) {
	s := frailSession(1, 3)
	var open openWriters
	for _, known := range []bool{false, true} {
		b, err := open.backlog(t.Context(), s, 0)
		if err != nil || b.since.IsZero() == known {
			t.Errorf("the time is %v, and should be known: %t (%v)", b.since, known, err)
		}
	}
}

func TestNoWriterEndsByAConnectionThatMissesOpenTransactions(t *testing.T) {
	s := frailSession(1, 5)
	var open openWriters
	for _, want := range []bool{false, true} {
		if got := open.haveEnded(t.Context(), s, 0, backlog{last: 1}); got != want {
			t.Errorf("the writers have ended: %t, want %t", got, want)
		}
	}
}
