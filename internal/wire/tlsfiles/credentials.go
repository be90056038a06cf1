package tlsfiles

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/spexio/spex/internal/sys/panics"
)

// rereadAge is how old a dialler's files may be when it connects. It reads older ones again first,
// so that a program needs no goroutine for its files.
const rereadAge = time.Second

// Dialler are the credentials of the side that opens connections, for gRPC. The files are read
// again before a connection is opened.
type Dialler struct {
	files *Files
	// name is the name that the certificate of the other side must have; "" is the host of the
	// address.
	name string
	// version is the lowest version of TLS, 0 for the default.
	version uint16
}

// Dialler returns the credentials for connections to servers whose certificate has the given name,
// or the host of their address if name is "". It trusts the authorities of the files, or those of
// the system if the files have none.
func (f *Files) Dialler(name string) *Dialler { return &Dialler{files: f, name: name} }

// Peer returns the credentials for connections between equals: only TLS 1.3, as an Acceptor with a
// Caller wants it.
func (f *Files) Peer(name string) *Dialler {
	return &Dialler{files: f, name: name, version: tls.VersionTLS13}
}

// ClientHandshake implements credentials.TransportCredentials.
func (d *Dialler) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	d.files.refresh(rereadAge)
	set := d.files.Current()
	config := &tls.Config{RootCAs: set.Pool, MinVersion: cmp.Or(d.version, tls.VersionTLS12), Time: d.files.opts.Now}
	if set.Certificate != nil {
		// Certificates would leave ours out if the server names other authorities. The server's
		// refusal is clearer than a missing certificate.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return set.Certificate, nil }
	}
	return handshake(ctx, credentials.NewTLS(config), cmp.Or(d.name, authority), conn, func(err error, address string) error {
		return explain(err, address, set.Authorities, d.files.names.CA, d.files.opts.Now())
	})
}

// handshake opens TLS on a connection, and explains its errors, and those of the first answers: the
// other side reports only then that it refuses this side's certificate.
func handshake(
	ctx context.Context, with credentials.TransportCredentials, authority string, conn net.Conn, explain func(err error, address string) error,
) (net.Conn, credentials.AuthInfo, error) {
	address := conn.RemoteAddr().String()
	secure, info, err := with.ClientHandshake(ctx, authority, conn)
	if err != nil {
		return nil, nil, explain(err, address)
	}
	return &explained{Conn: secure, explain: func(err error) error { return explain(err, address) }}, info, nil
}

// explained is a connection whose errors say what is wrong.
type explained struct {
	net.Conn
	explain func(error) error
	heard   atomic.Bool // the other side has sent something
}

func (c *explained) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, c.explain(err)
	}
	if !c.heard.Load() {
		c.heard.Store(true)
	}
	return n, nil
}

// refusalWithin is how long a failed write looks for the reason that the other side has sent.
const refusalWithin = 100 * time.Millisecond

// Write fails if the other side has closed the connection. In that case its reason may not have been
// read yet.
func (c *explained) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err != nil && !c.heard.Load() {
		_ = c.Conn.SetReadDeadline(time.Now().Add(refusalWithin)) // the connection is of no more use
		if _, why := c.Conn.Read(make([]byte, 1)); why != nil && refused(why) {
			err = c.explain(why)
		}
	}
	return n, err
}

// ServerHandshake implements credentials.TransportCredentials. It must not be called.
func (d *Dialler) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	panic("tlsfiles: a Dialler accepts no connections")
}

// Info implements credentials.TransportCredentials.
func (d *Dialler) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (d *Dialler) Clone() credentials.TransportCredentials { return d }

// OverrideServerName implements credentials.TransportCredentials. gRPC no longer calls it.
func (d *Dialler) OverrideServerName(string) error { return nil }

// Explained are the credentials of a program's own TLS configuration, with the errors of this
// package.
func Explained(config *tls.Config) credentials.TransportCredentials {
	return explainedTLS{credentials.NewTLS(config)}
}

type explainedTLS struct {
	credentials.TransportCredentials
}

func (c explainedTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return handshake(ctx, c.TransportCredentials, authority, conn, func(err error, address string) error {
		return explain(err, address, nil, "", time.Now())
	})
}

func (c explainedTLS) Clone() credentials.TransportCredentials {
	return explainedTLS{c.TransportCredentials.Clone()}
}

// Acceptor opens TLS on the connections that a listener accepts. Its fields must not change once it
// is in use.
type Acceptor struct {
	Files *Files
	// Caller is the DNS name that the certificate of each caller must have, for listeners that only
	// certain callers may use. With "" a certificate is optional. It is verified if it is sent and
	// the files have authorities.
	Caller string
	// Plain lets callers connect in plain text too.
	Plain bool
	// Inner reports connections within this process, which stay plain text. It may be nil.
	Inner func(net.Conn) bool
	// Reject takes over a connection in plain text that Plain does not let in, and closes it. With
	// nil the connection is closed at once.
	Reject func(net.Conn)
	// Refused is called with the reason for each connection that is refused. It may be nil.
	Refused func(address string, err error)
}

// config returns the configuration for one connection.
func (a *Acceptor) config() *tls.Config {
	set := a.Files.Current()
	c := &tls.Config{
		Certificates: []tls.Certificate{*set.Certificate}, MinVersion: tls.VersionTLS12, Time: a.Files.opts.Now,
		// A resumed session would outlive the authority that its certificate came from.
		SessionTicketsDisabled: true,
	}
	if set.Pool != nil {
		c.ClientCAs, c.ClientAuth = set.Pool, tls.VerifyClientCertIfGiven
	}
	if a.Caller != "" {
		c.MinVersion, c.ClientAuth = tls.VersionTLS13, tls.RequireAndVerifyClientCert
		c.VerifyConnection = func(s tls.ConnectionState) error {
			if err := s.PeerCertificates[0].VerifyHostname(a.Caller); err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
			}
			return nil
		}
	}
	return c
}

// These are reasons for refusing a connection.
const (
	errPlain = errorText("the caller speaks plain text, and this port wants TLS")
	errHTTP1 = errorText("the caller does not offer HTTP/2 in its handshake (ALPN h2), and this port is for gRPC")
)

type errorText string

func (e errorText) Error() string { return string(e) }

// reject refuses a connection in plain text.
func (a *Acceptor) reject(conn net.Conn) {
	a.refuse(conn, errPlain)
	if a.Reject != nil {
		a.Reject(conn)
		return
	}
	_, _ = conn.Write(alert)
	linger(conn)
}

// refuse reports a connection that is refused.
func (a *Acceptor) refuse(conn net.Conn, err error) {
	if a.Refused == nil {
		return
	}
	set := a.Files.Current()
	address := conn.RemoteAddr().String()
	a.Refused(address, explain(err, address, set.Authorities, a.Files.names.CA, a.Files.opts.Now()))
}

// closeAfterPanic ends a connection whose handshake has panicked.
func (a *Acceptor) closeAfterPanic(conn net.Conn, p *panics.Panic) {
	p.Log(a.Files.opts.Logger, "method", "a handshake")
	_ = conn.Close()
}

// Credentials returns the credentials of a gRPC server.
func (a *Acceptor) Credentials() credentials.TransportCredentials { return acceptorCredentials{a} }

type acceptorCredentials struct{ *Acceptor }

// ServerHandshake implements credentials.TransportCredentials. gRPC has set a deadline.
func (a acceptorCredentials) ServerHandshake(conn net.Conn) (_ net.Conn, _ credentials.AuthInfo, err error) {
	defer panics.Recover(func(p *panics.Panic) {
		a.closeAfterPanic(conn, p)
		err = credentials.ErrConnDispatched
	})
	if a.Inner != nil && a.Inner(conn) {
		return insecure.NewCredentials().ServerHandshake(conn)
	}
	begun, err := peek(conn)
	switch {
	case err != nil: // a probe, which only tests whether the port is open
		_ = conn.Close()
		return nil, nil, credentials.ErrConnDispatched
	case begun.secure():
		return a.secure(begun)
	case begun.isHTTP1() && a.Caller == "":
		answerHTTP1(begun)
		return nil, nil, credentials.ErrConnDispatched
	case a.Plain:
		return insecure.NewCredentials().ServerHandshake(begun)
	}
	a.reject(begun)
	return nil, nil, credentials.ErrConnDispatched
}

// secure makes the handshake. credentials.NewTLS would leave callers that do not offer HTTP/2 without an answer.
func (a acceptorCredentials) secure(conn *begun) (net.Conn, credentials.AuthInfo, error) {
	config := a.config()
	config.NextProtos = []string{"h2", "http/1.1"}
	done := tls.Server(conn, config)
	if err := done.Handshake(); err != nil {
		a.refuse(conn, err)
		_ = conn.Close()
		return nil, nil, err
	}
	state := done.ConnectionState()
	if state.NegotiatedProtocol != "h2" {
		a.refuse(conn, errHTTP1)
		answerHTTP1(done)
		return nil, nil, credentials.ErrConnDispatched
	}
	return done, credentials.TLSInfo{State: state, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

// ClientHandshake implements credentials.TransportCredentials. It must not be called.
func (a acceptorCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	panic("tlsfiles: an Acceptor opens no connections")
}

// Info implements credentials.TransportCredentials.
func (a acceptorCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (a acceptorCredentials) Clone() credentials.TransportCredentials { return a }

// OverrideServerName implements credentials.TransportCredentials. gRPC no longer calls it.
func (a acceptorCredentials) OverrideServerName(string) error { return nil }
