package server

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/server/console"
	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/transport"
	"github.com/spexio/spex/transport/httpapi"
)

// inProcessBuffer is the size of the buffer between HTTP and gRPC.
const inProcessBuffer = 1 << 20

// httpFront is the HTTP side of a server: a listener, and an in-process connection to the node's
// own gRPC server.
type httpFront struct {
	listener net.Listener
	inner    *innerListener
	conn     *grpc.ClientConn
	server   *httpapi.Server // nil until it serves
}

// listenHTTP opens the listener for HTTP, over TCP if listen is nil. The caller must also serve its gRPC server on the
// listener in the field inner.
func listenHTTP(listen func(string) (net.Listener, error), address string) (*httpFront, error) {
	if listen == nil {
		listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	l, err := listen(address)
	if err != nil {
		return nil, listenError("HTTP", "--http-listen", address, err)
	}
	return &httpFront{listener: l, inner: &innerListener{bufconn.Listen(inProcessBuffer)}}, nil
}

// innerListener marks its connections, so that the gRPC server knows that they come from the HTTP front.
type innerListener struct{ *bufconn.Listener }

func (l *innerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return innerConn{conn}, nil
}

type innerConn struct{ net.Conn }

// isInner reports whether a connection comes from the HTTP front of this process.
func isInner(conn net.Conn) bool {
	_, inner := conn.(innerConn)
	return inner
}

// RemoteAddr has a type that no caller from outside can have, so that the gRPC server believes what the HTTP
// front says about its callers.
func (innerConn) RemoteAddr() net.Addr { return guard.InProcess{} }

// serve begins to answer requests. It returns at once.
func (f *httpFront) serve(s *Server) (err error) {
	f.conn, err = grpc.NewClient("passthrough:///in-process",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return f.inner.DialContext(ctx) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(transport.MaxResponseBytes)))
	if err != nil {
		return fmt.Errorf("connect HTTP to gRPC: %w", err)
	}
	s.inProcess.ClientConnInterface = f.conn
	limited := s.admitClients(f.listener, capacity.HTTP)
	api, err := httpapi.New(httpapi.Config{
		Conn: &s.inProcess, Complete: transport.StatusFromError, Logger: s.log, Pages: console.NewHandler(), Hosts: s.cfg.HTTPHosts, Budget: s.requests,
		Serving: s.notServing, Crowded: limited.Crowded,
	})
	if err != nil {
		return err
	}
	f.server = httpapi.Start(api, s.secureHTTP(limited))
	return nil
}

// close lets requests finish until ctx ends, and cuts off the others. The gRPC server must still
// run.
func (f *httpFront) close(ctx context.Context) {
	if f.server != nil {
		f.server.Close(ctx)
	} else {
		_ = f.listener.Close()
	}
	if f.conn != nil {
		_ = f.conn.Close()
	}
	if f.server != nil {
		f.server.Wait()
	}
	_ = f.inner.Close()
}

// httpAddress returns the address under which others reach the HTTP listener, or "". A listener on all addresses has the
// host that clients use for gRPC.
func (s *Server) httpAddress() string {
	if s.http == nil {
		return ""
	}
	host, port, err := net.SplitHostPort(s.http.listener.Addr().String())
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		if host, _, err = net.SplitHostPort(s.self.ClientAddress); err != nil {
			return ""
		}
	}
	return net.JoinHostPort(host, port)
}
