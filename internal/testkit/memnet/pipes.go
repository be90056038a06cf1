package memnet

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

// Pipes is a listener without an address, whose connections are in memory. It is safe for concurrent use.
type Pipes struct {
	net.Listener
	dial func(context.Context) (net.Conn, error)
}

// NewPipes returns a listener whose connections hold up to size unread bytes in each direction.
func NewPipes(size int) *Pipes {
	l := bufconn.Listen(size)
	return &Pipes{Listener: l, dial: l.DialContext}
}

// Accept waits for a call of Dial, and returns the server's end of the connection.
func (p *Pipes) Accept() (net.Conn, error) { return newPipeEnd(p.Listener.Accept()) }

// Dial waits for a call of Accept, and returns the client's end of the connection.
func (p *Pipes) Dial(ctx context.Context) (net.Conn, error) { return newPipeEnd(p.dial(ctx)) }

// pipeEnd works around a bug of bufconn: the timer of a read deadline can fire after the deadline was replaced, and all further reads
// then time out. A server of net/http sets a past deadline and removes it after each request, so the bug cancels the next request.
type pipeEnd struct {
	net.Conn
	mu           sync.Mutex // guards readDeadline, and keeps it equal to the deadline of Conn
	readDeadline time.Time
}

func newPipeEnd(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return &pipeEnd{Conn: conn}, nil
}

func (e *pipeEnd) SetDeadline(t time.Time) error {
	return errors.Join(e.SetReadDeadline(t), e.SetWriteDeadline(t))
}

func (e *pipeEnd) SetReadDeadline(t time.Time) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.readDeadline = t
	return e.Conn.SetReadDeadline(t)
}

func (e *pipeEnd) Read(p []byte) (int, error) {
	for {
		n, err := e.Conn.Read(p)
		failure, ok := errors.AsType[net.Error](err)
		timedOut := ok && failure.Timeout()
		if !timedOut || !e.clearFalseTimeout() {
			return n, err
		}
	}
}

// clearFalseTimeout reports whether the present deadline allows reading. If so, it makes Conn forget its timeout.
func (e *pipeEnd) clearFalseTimeout() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.readDeadline.IsZero() && !time.Now().Before(e.readDeadline) {
		return false
	}
	return e.Conn.SetReadDeadline(e.readDeadline) == nil
}
