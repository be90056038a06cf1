package main

import (
	"bytes"
	"net"
	"sync/atomic"
	"time"

	settling "github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
)

// serverClock runs like the real clock, but skips the time in which findings settle. It does so only when a server tells a gate to
// wait, so the gate must still ask again, and other commands see findings as young as they are. It is safe for concurrent use.
type serverClock struct {
	start, begun time.Time
	skipped      atomic.Int64
	// steady makes a gate wait in real time.
	steady bool
}

// newServerClock returns a clock that shows start.
func newServerClock(start time.Time) *serverClock {
	return &serverClock{start: start.Round(0), begun: time.Now()}
}

func (c *serverClock) now() time.Time {
	return c.start.Add(time.Since(c.begun) + time.Duration(c.skipped.Load()))
}

// skipQuiet lets the time pass that a new finding needs to settle.
func (c *serverClock) skipQuiet() { c.skipped.Add(int64(settling.Quiet)) }

// drive returns hooks that make c the clock of a server.
func (c *serverClock) drive(hooks server.Hooks) server.Hooks {
	open := hooks.Listen
	if open == nil {
		open = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	hooks.Now = c.now
	hooks.Listen = func(address string) (net.Listener, error) {
		lis, err := open(address)
		if err != nil {
			return nil, err
		}
		return skippingListener{lis, c}, nil
	}
	return hooks
}

// skippingListener looks at the responses of a server on the wire, since a server takes no interceptors.
type skippingListener struct {
	net.Listener
	clock *serverClock
}

func (l skippingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return skippingConn{conn, l.clock}, nil
}

type skippingConn struct {
	net.Conn
	clock *serverClock
}

// unsettledOnWire is the kind of the blind spot that makes a gate wait, as protobuf writes a string.
var unsettledOnWire = append([]byte{byte(len(triage.Unsettled))}, triage.Unsettled...)

func (c skippingConn) Write(data []byte) (int, error) {
	if !c.clock.steady && bytes.Contains(data, unsettledOnWire) {
		c.clock.skipQuiet()
	}
	return c.Conn.Write(data)
}
