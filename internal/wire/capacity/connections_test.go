package capacity

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"
)

// A connection beyond the limit is closed, and the others stay.
func TestLimitConnections(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	limited := LimitListener(l, 1, slog.New(slog.DiscardHandler))
	accepted := make(chan net.Conn, 2)
	go func() {
		defer close(accepted)
		for {
			c, err := limited.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	}()
	dial := func() net.Conn {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetReadDeadline(time.Now().Add(time.Minute)) // only a hanging test comes that far
		return c
	}
	dial()
	kept := <-accepted
	if _, err := dial().Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the second connection is open: %v", err)
	}
	if len(accepted) != 0 {
		t.Error("the second connection was accepted")
	}
	_ = kept.Close()
	_ = kept.Close() // a second call frees no further place
	dial()
	if c := <-accepted; c != nil {
		_ = c.Close()
	}
	_ = l.Close()
	for range accepted {
		t.Error("one connection too many")
	}
	if n := limited.open.Load(); n != 0 {
		t.Errorf("%d connections count as open", n)
	}
}

// Each client forgets its connection after one request.
func TestIdleConnectionsKeepNoRequestOut(t *testing.T) {
	const limit, kept = 8, 6
	server := httptest.NewUnstartedServer(nil)
	limited := LimitListener(server.Listener, limit, slog.New(slog.DiscardHandler))
	server.Listener, server.Config.Handler = limited, limited.Handler(http.NotFoundHandler())
	closed := make(chan struct{}, limit)
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			closed <- struct{}{}
		}
	}
	server.Start()
	defer server.Close()
	for i := range 3 * limit {
		client := &http.Client{Transport: &http.Transport{}}
		resp, err := client.Head(server.URL)
		if err != nil {
			t.Fatalf("request %d: %v", i, err)
		}
		_ = resp.Body.Close()
		if resp.Close != (i >= kept) {
			t.Fatalf("request %d: the server ends the connection: %v", i, resp.Close)
		}
		if resp.Close {
			<-closed
		}
	}
}
