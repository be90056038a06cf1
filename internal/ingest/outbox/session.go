package outbox

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// A session connects when it has to, and again after each failure. It is for one goroutine at a time.
type session struct {
	Table
	conn connection
	// connections grows with each connect. If it is the same after two statements, they have run on one connection.
	connections uint64
	// primary has the dialect.server on which the lease is held. It is nil for a session that need not follow the lease.
	primary *atomic.Value
}

func (t Table) session() *session { return &session{Table: t} }

// run runs a statement. Each text among the arguments must be SQL, such as the result of literal.
//
// An idle timeout or a failover may have ended the connection since the last statement. So a statement that fails on a used connection
// is repeated on a new connection, and must do no harm if it runs twice.
func (s *session) run(ctx context.Context, format string, args ...any) ([][]string, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	statement := fmt.Sprintf(format, args...)
	used := s.conn != nil
	rows, err := s.attempt(ctx, statement)
	if err != nil && used && ctx.Err() == nil {
		rows, err = s.attempt(ctx, statement)
	}
	if err != nil && used && time.Since(began) >= answerTime {
		return nil, errNoAnswer
	}
	return rows, err
}

var errNoAnswer = errors.New("the database does not answer the relay: look for a lock on the outbox or its rows, and at the network")

func (s *session) attempt(ctx context.Context, statement string) ([][]string, error) {
	if s.conn == nil {
		conn, err := s.connect(ctx)
		if err != nil {
			return nil, fmt.Errorf("connect to the database: %w", s.advise(err))
		}
		s.conn = conn
		s.connections++
	}
	rows, err := s.conn.run(ctx, statement)
	if err != nil {
		s.close()
		return nil, fmt.Errorf("the table %s: %w", s.name, err)
	}
	return rows, nil
}

// checkServer takes the dialect.server that has answered. If the lease is on another one, the next statement connects again.
func (s *session) checkServer(server string) error {
	if s.primary == nil || s.primary.Load() == server {
		return nil
	}
	s.close()
	return errOvertaken
}

func (s *session) close() {
	if s.conn != nil {
		s.conn.close()
		s.conn = nil
	}
}
