package tlsfiles

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	// recordHandshake and recordAlert are the first bytes of TLS records. No request in plain text
	// begins with them: HTTP begins with a letter.
	recordHandshake = 0x16
	recordAlert     = 0x15
)

// alert is the record with which a port that wants TLS ends a connection in plain text: a fatal
// alert, "protocol version".
var alert = []byte{recordAlert, 3, 1, 0, 2, 2, 70}

// Plain returns the credentials of connections in plain text. They say so if the other side wants TLS.
func Plain() credentials.TransportCredentials { return plain{insecure.NewCredentials()} }

type plain struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials.
func (p plain) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return p.TransportCredentials.ClientHandshake(ctx, authority, &heard{Conn: conn})
}

// Clone implements credentials.TransportCredentials.
func (p plain) Clone() credentials.TransportCredentials { return p }

// heard is a connection in plain text that looks at the first byte it receives.
type heard struct {
	net.Conn
	something bool
}

func (c *heard) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.something && n > 0 {
		if c.something = true; b[0] == recordAlert {
			return 0, &Error{c.RemoteAddr().String() + " wants TLS, and this side speaks plain text", errPlain}
		}
	}
	return n, err
}

// peek reads the first bytes of a connection. It returns a connection that still has them.
func peek(conn net.Conn) (*begun, error) {
	c := &begun{Conn: conn}
	_, err := io.ReadFull(conn, c.first[:])
	return c, err
}

// begun is a connection whose first bytes were read.
type begun struct {
	net.Conn
	first  [4]byte
	reread int // how many of the first bytes were returned
}

func (c *begun) Read(b []byte) (int, error) {
	if c.reread == len(c.first) {
		return c.Conn.Read(b)
	}
	n := copy(b, c.first[c.reread:])
	c.reread += n
	return n, nil
}

// secure reports whether the caller begins a TLS handshake.
func (c *begun) secure() bool { return c.first[0] == recordHandshake }

// isHTTP1 reports whether the caller begins a request of HTTP/1.1, such as GET. HTTP/2 begins with PRI.
func (c *begun) isHTTP1() bool {
	return c.first[0] >= 'A' && c.first[0] <= 'Z' && string(c.first[:]) != "PRI "
}

// PlainServer returns the credentials of a gRPC server that lets everybody in, in plain text. Callers of HTTP/1.1 learn
// that the port is not for them.
func PlainServer() credentials.TransportCredentials { return plainServer{insecure.NewCredentials()} }

type plainServer struct {
	credentials.TransportCredentials
}

// ServerHandshake implements credentials.TransportCredentials. gRPC has set a deadline.
func (p plainServer) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	begun, err := peek(conn)
	switch {
	case err != nil: // a probe, which only tests whether the port is open
		_ = conn.Close()
		return nil, nil, credentials.ErrConnDispatched
	case begun.isHTTP1():
		answerHTTP1(begun)
		return nil, nil, credentials.ErrConnDispatched
	}
	return p.TransportCredentials.ServerHandshake(begun)
}

// Clone implements credentials.TransportCredentials.
func (p plainServer) Clone() credentials.TransportCredentials { return p }

// wrongPort is the answer to a request of HTTP/1.1 at a port for gRPC, in the form of the errors over HTTP.
const wrongPort = `{"code":9, "message":"this port is for gRPC: HTTP with JSON has a port of its own, which --http-listen of the server names"}` + "\n"

// answerHTTP1 answers a request of HTTP/1.1, and closes the connection.
func answerHTTP1(conn net.Conn) {
	_, _ = fmt.Fprintf(conn, "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		len(wrongPort), wrongPort)
	linger(conn)
}

// lingerFor and lingerBytes bound how long and how much of a refused caller is read.
const (
	lingerFor   = time.Second
	lingerBytes = 16 << 10
)

// linger closes a connection after its last answer. Closing it while there is something to read could destroy the
// answer on its way.
func linger(conn net.Conn) {
	_ = conn.SetReadDeadline(time.Now().Add(lingerFor))
	_, _ = io.CopyN(io.Discard, conn, lingerBytes)
	_ = conn.Close()
}
