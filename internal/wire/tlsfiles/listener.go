package tlsfiles

import (
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/spexio/spex/internal/sys/panics"
)

// handshakeWithin is how long a caller of an HTTP listener may take for its handshake.
const handshakeWithin = 10 * time.Second

// Listener returns a listener for HTTP. Its connections are *tls.Conn, or plain connections if a lets
// these in. The listener owns inner from now on.
func (a *Acceptor) Listener(inner net.Listener) net.Listener {
	l := &listener{Listener: inner, acceptor: a, ready: make(chan net.Conn), closed: make(chan struct{})}
	go l.run()
	return l
}

// listener makes each handshake in a goroutine, so that a slow caller does not keep others out.
type listener struct {
	net.Listener
	acceptor *Acceptor
	ready    chan net.Conn

	once   sync.Once
	closed chan struct{} // closed when Accept must return err
	err    error
}

func (l *listener) run() {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			if wait, ok := err.(interface{ Temporary() bool }); ok && wait.Temporary() {
				time.Sleep(50 * time.Millisecond) // as net/http does when files run out
				continue
			}
			l.end(err)
			return
		}
		go l.begin(conn)
	}
}

func (l *listener) begin(conn net.Conn) {
	defer panics.Recover(func(p *panics.Panic) { l.acceptor.closeAfterPanic(conn, p) })
	_ = conn.SetDeadline(time.Now().Add(handshakeWithin))
	first, err := peek(conn)
	if err != nil {
		_ = conn.Close()
		return
	}
	begun, secure := net.Conn(first), first.secure()
	if secure || !l.acceptor.Plain {
		config := l.acceptor.config()
		config.NextProtos = []string{"h2", "http/1.1"}
		server := tls.Server(begun, config)
		// net/http answers a request in plain text with a sentence about TLS, if it makes the
		// handshake itself.
		if secure {
			if err := server.Handshake(); err != nil {
				l.acceptor.refuse(conn, err)
				_ = conn.Close()
				return
			}
		}
		begun = server
	}
	_ = conn.SetDeadline(time.Time{})
	select {
	case l.ready <- begun:
	case <-l.closed:
		_ = begun.Close()
	}
}

func (l *listener) end(err error) {
	l.once.Do(func() {
		l.err = err
		close(l.closed)
	})
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.ready:
		return conn, nil
	case <-l.closed:
		return nil, l.err
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.end(net.ErrClosed)
	return l.Listener.Close()
}
