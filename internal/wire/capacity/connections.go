// Package capacity bounds what clients can take of a node: the connections of a port, and the bytes of the requests in flight ([Budget]).
//
// Each connection takes a file, and a node without files for its data ends.
// Each port has its own limit, so the clients of one port cannot keep those of another out.
package capacity

import (
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/sys/filesys"
)

// MaxConnections is the limit of a port, if the process may open enough files.
const MaxConnections = 10000

// ConnectionShare is the part of the process's files that a port may take: 4 is a quarter.
type ConnectionShare int

// The shares of the ports. The rest is for the storage and for peers.
const (
	GRPC     ConnectionShare = 2
	HTTP     ConnectionShare = 8
	Monitors ConnectionShare = 32
)

// Limit returns how many connections a port with this share may have.
func (s ConnectionShare) Limit() int { return min(int(filesys.OpenFiles())/int(s), MaxConnections) }

// Listener closes each connection beyond its limit at once. The client then tries another node.
type Listener struct {
	net.Listener
	limit int64
	open  atomic.Int64
	// conns has the open connections as keys.
	conns  sync.Map
	logger *slog.Logger
	logged time.Time // only the goroutine that accepts uses it
}

// LimitListener limits the connections of l.
func LimitListener(l net.Listener, limit int, logger *slog.Logger) *Listener {
	return &Listener{Listener: l, limit: int64(limit), logger: logger}
}

// Accept returns the next connection within the limit.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.open.Add(1) <= l.limit {
			counted := &conn{Conn: c, of: l}
			l.conns.Store(counted, nil)
			return counted, nil
		}
		l.open.Add(-1)
		if now := time.Now(); now.Sub(l.logged) > time.Minute {
			l.logged = now
			l.logger.Warn("too many clients are connected: new connections are closed", "address", l.Addr(), "limit", l.limit, "client", c.RemoteAddr())
		}
		_ = c.Close()
	}
}

// Crowded reports whether the listener is near its limit. An HTTP server then ends each connection after its response, so that idle
// connections never keep a request out.
func (l *Listener) Crowded() bool { return l.open.Load() > l.limit*3/4 }

// Handler returns a handler that ends its connections while the listener is crowded.
func (l *Listener) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.Crowded() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// Disconnect closes all connections. The listener goes on accepting new ones.
func (l *Listener) Disconnect() {
	for c := range l.conns.Range {
		_ = c.(*conn).Close()
	}
}

type conn struct {
	net.Conn
	of *Listener
}

// Close closes the connection and frees its place.
func (c *conn) Close() error {
	_, wasOpen := c.of.conns.LoadAndDelete(c)
	if wasOpen {
		c.of.open.Add(-1)
	}
	return c.Conn.Close()
}

// CloseWrite lets net/http end a connection so that a client which still sends gets the response.
func (c *conn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}
