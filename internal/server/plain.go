package server

import (
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

// plainAnswer answers clients that speak plain text to a port that wants TLS. Every call gets the
// same error, so that a client in any language learns what to do.
type plainAnswer struct {
	grpc  *grpc.Server
	conns chan net.Conn

	once sync.Once
	done chan struct{} // closed when no more connections are accepted
}

const (
	// plainFor is how long such a client may stay connected.
	plainFor = 5 * time.Second
	// plainStreams is how many calls it may make at once.
	plainStreams = 100
)

func newPlainAnswer() *plainAnswer {
	p := &plainAnswer{conns: make(chan net.Conn), done: make(chan struct{})}
	p.grpc = grpc.NewServer(
		grpc.MaxConcurrentStreams(plainStreams), grpc.ConnectionTimeout(plainFor), grpc.MaxRecvMsgSize(1),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: plainFor, MaxConnectionAgeGrace: time.Second}),
		grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
			return status.Error(codes.FailedPrecondition, "this server wants TLS, and the client speaks plain text: give the client the file of the server's CA (SPEX_CA, or client.Options.TLSFiles)")
		}),
	)
	return p
}

// take answers a connection, and closes it.
func (p *plainAnswer) take(conn net.Conn) {
	select {
	case p.conns <- conn:
	case <-p.done:
		_ = conn.Close()
	}
}

// Accept implements net.Listener.
func (p *plainAnswer) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (p *plainAnswer) Close() error {
	p.once.Do(func() { close(p.done) })
	return nil
}

// Addr implements net.Listener.
func (p *plainAnswer) Addr() net.Addr { return &net.TCPAddr{} }

// servePlainAnswer begins to answer clients in plain text, if the server wants TLS.
func (s *Server) servePlainAnswer() {
	if p := s.security.plain; p != nil {
		s.task(func() { _ = p.grpc.Serve(p) })
	}
}

// stopPlainAnswer cuts off the clients in plain text.
func (s *Server) stopPlainAnswer() {
	if p := s.security.plain; p != nil {
		_ = p.Close() // the answer may never have been served
		p.grpc.Stop()
	}
}
