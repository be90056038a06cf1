package client

import (
	"context"
	"net"
	"testing"
	"time"
)

// TestNoSurprisingProxy: the client connects to its addresses, whatever HTTPS_PROXY says, and a Dialer can
// lead it through a proxy.
func TestNoSurprisingProxy(t *testing.T) {
	listen := func() (net.Listener, chan struct{}) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		called := make(chan struct{}, 100)
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				called <- struct{}{}
				_ = c.Close()
			}
		}()
		return l, called
	}
	proxy, asked := listen()
	t.Setenv("HTTPS_PROXY", "http://"+proxy.Addr().String())
	t.Setenv("NO_PROXY", "")
	server, reached := listen()
	connect := func(o Options, timeout time.Duration) {
		o.Timeout = timeout
		c, err := Dial(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Status(t.Context(), false); err == nil {
			t.Error("a listener that hangs up has answered")
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
	const brief = 300 * time.Millisecond
	// A busy machine may need longer to get as far as the listener.
	connectUntil := func(called chan struct{}, o Options) {
		for timeout := brief; len(called) == 0 && timeout < time.Minute; timeout *= 2 {
			connect(o, timeout)
		}
	}
	// Go's proxy rules except loopback addresses, so the first address has a name, which is malformed: no resolver is asked.
	connect(Options{Addresses: []string{"spex..invalid:7300"}}, brief)
	connectUntil(reached, Options{Addresses: []string{server.Addr().String()}})
	if len(asked) > 0 || len(reached) == 0 {
		t.Errorf("the proxy was asked %d times, the server %d times", len(asked), len(reached))
	}
	connectUntil(asked, Options{Addresses: []string{"spex..invalid:7300"}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", proxy.Addr().String())
	}})
	if len(asked) == 0 {
		t.Error("the Dialer was not used")
	}
}
