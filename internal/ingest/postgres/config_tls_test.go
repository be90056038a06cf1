package postgres

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// With sslmode=verify-ca and no sslrootcert, pgx before 5.14.0 accepted a certificate for any name from any authority of the system,
// and then sent the password (GHSA-w722-7wvf-5whx). The system does not trust the authority of this test, but Go checks the name first.
func TestVerifyCAWithoutARootChecksTheName(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home) // pgx looks for a root there
	t.Setenv("PGSSLROOTCERT", "")
	request := tlsfiles.CertRequest{Name: "db", Hosts: []string{"other.test"}, Now: time.Now()}
	authority, err := tlsfiles.NewAuthority(request)
	if err != nil {
		t.Fatal(err)
	}
	root := filepath.Join(home, "ca.crt")
	if err := authority.Write(root, filepath.Join(home, "ca.key")); err != nil {
		t.Fatal(err)
	}
	server, err := authority.Node(request, "db")
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair(server.Cert, server.Key)
	if err != nil {
		t.Fatal(err)
	}
	connect := func(parameters string) error {
		config, err := ParseURL("DATABASE_URL", "postgres://db.test/shop?"+parameters)
		if err != nil {
			t.Fatal(err)
		}
		return handshake(t, config.TLSConfig, certificate)
	}

	if err := connect("sslmode=verify-ca"); !errors.As(err, &x509.HostnameError{}) {
		t.Errorf("without a root: got %v, want an error about the name", err)
	}
	if err := connect("sslmode=verify-ca&sslrootcert=" + root); err != nil {
		t.Errorf("with a root: %v", err)
	}
}

// handshake opens TLS to a server on loopback.
func handshake(t *testing.T, config *tls.Config, certificate tls.Certificate) error {
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{certificate}})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		if conn, err := listener.Accept(); err == nil {
			_ = conn.(*tls.Conn).HandshakeContext(t.Context()) // The client's result counts.
			_ = conn.Close()
		}
	}()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: time.Minute}, "tcp", listener.Addr().String(), config)
	if err == nil {
		_ = conn.Close()
	}
	_ = listener.Close()
	<-served
	return err
}
