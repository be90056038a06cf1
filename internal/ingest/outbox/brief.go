package outbox

import (
	"context"
	"net"
	"sync"
	"time"
)

// briefLife is well below the five seconds for which PostgreSQL's DROP DATABASE waits for other connections. It admits no new ones meanwhile.
const briefLife = time.Second

// WithBriefConnections returns a table whose connections do not keep a test suite from dropping the database.
func (t Table) WithBriefConnections() Table {
	connect := t.connect
	t.connect = func(ctx context.Context) (connection, error) {
		conn, err := connect(ctx)
		if err != nil {
			return nil, err
		}
		return &briefConnection{conn: conn}, nil
	}
	return t
}

// A briefConnection closes itself between two statements, briefLife after its first.
type briefConnection struct {
	mu    sync.Mutex // guards the fields below, and the use of conn
	conn  connection
	timer *time.Timer
}

func (c *briefConnection) run(ctx context.Context, statement string) ([][]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		return nil, net.ErrClosed
	}
	if c.timer == nil {
		c.timer = time.AfterFunc(briefLife, c.close)
	}
	return c.conn.run(ctx, statement)
}

func (c *briefConnection) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
	}
	if c.conn != nil {
		c.conn.close()
		c.conn = nil
	}
}
