package tlsfiles

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// meet lets a client connect to a server, and returns what each of them says about it. A client that is
// let in receives "hello".
func meet(t *testing.T, acceptor *Acceptor, client credentials.TransportCredentials) (refused string, clientErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	acceptor.Refused = func(_ string, err error) { refused = err.Error() }
	server := PlainServer()
	if acceptor.Files != nil {
		server = acceptor.Credentials()
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		conn, err := l.Accept()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		if secure, _, err := server.ServerHandshake(conn); err == nil {
			_, _ = io.WriteString(secure, "hello")
			_, _ = io.ReadFull(secure, make([]byte, 4))
			_ = secure.Close()
		}
	}()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	secure, _, err := client.ClientHandshake(context.Background(), l.Addr().String(), conn)
	if err == nil {
		if _, err = io.WriteString(secure, "PRI "); err == nil {
			answer := make([]byte, len("hello"))
			if _, err = io.ReadFull(secure, answer); err == nil && string(answer) != "hello" {
				err = fmt.Errorf("the answer is %q", answer)
			}
		}
	}
	_ = conn.Close()
	<-done
	return refused, err
}

func TestHandshakes(t *testing.T) {
	ca, other := authority(t), authority(t)
	open := func(p, trusts Pair) *Files {
		t.Helper()
		files, err := Open(filesIn(t, p, trusts), Options{Now: func() time.Time { return start }})
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	day := 24 * time.Hour
	good := open(leaf(t, ca, nil), ca)
	program, err := ca.Client(CertRequest{Name: "billing", Now: start})
	if err != nil {
		t.Fatal(err)
	}
	billing := open(program, ca)
	trustOnly := func(ca Pair) *Files {
		files, err := Open(Names{CA: filesIn(t, ca, ca).CA}, Options{Now: func() time.Time { return start }})
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	expired := leaf(t, ca, func(r *CertRequest) { r.Now = start.Add(-400 * day) })
	future := leaf(t, ca, func(r *CertRequest) { r.Now = start.Add(400 * day) })
	const nodes = "node.c.spex"

	tests := []struct {
		name   string
		server Acceptor
		client credentials.TransportCredentials
		// client and server must say these texts; "" means that they are content.
		wantClient, wantServer string
	}{
		{"a client without a certificate", Acceptor{Files: good}, trustOnly(ca).Dialler(""), "", ""},
		{"a client with a certificate", Acceptor{Files: good}, billing.Dialler("n1.example.com"), "", ""},
		{"an expired server", Acceptor{Files: open(expired, ca)}, trustOnly(ca).Dialler(""), "127.0.0.1 (from \"" + ca.Leaf.Subject.CommonName + "\", until 2026-01-25 12:00 UTC), which has expired", "broke the handshake off"},
		{"a server from the future", Acceptor{Files: open(future, ca)}, trustOnly(ca).Dialler(""), "which is valid only from 2027-04-05 11:00 UTC on", "broke the handshake off"},
		{"a server of another name", Acceptor{Files: good}, trustOnly(ca).Dialler("n2.example.com"), `is not for "n2.example.com"`, "broke the handshake off"},
		{"a server of another authority", Acceptor{Files: good}, trustOnly(other).Dialler(""), "ca.crt (\"" + other.Leaf.Subject.CommonName + "\")", "broke the handshake off"},
		{"a client of another authority", Acceptor{Files: good}, open(leaf(t, other, nil), ca).Dialler(""), "broke the handshake off (unknown certificate authority)", "which comes from none of the authorities in"},
		{"an expired client", Acceptor{Files: good}, open(expired, ca).Dialler(""), "broke the handshake off", "which has expired"},
		{"a client in plain text", Acceptor{Files: good}, insecure.NewCredentials(), `the answer is "\x15\x03`, "speaks plain text"},
		{"a client in plain text that may", Acceptor{Files: good, Plain: true}, insecure.NewCredentials(), "", ""},
		{"a server in plain text", Acceptor{}, trustOnly(ca).Dialler(""), "answers in plain text, not with TLS", ""},

		{"a node", Acceptor{Files: good, Caller: nodes}, good.Peer(nodes), "", ""},
		{"a node in plain text", Acceptor{Files: good, Caller: nodes}, Plain(), "wants TLS, and this side speaks plain text", "speaks plain text"},
		{"a node of another cluster", Acceptor{Files: good, Caller: "node.d.spex"}, good.Peer(nodes), "broke the handshake off", `is not for "node.d.spex"`},
		{"a client at the port for nodes", Acceptor{Files: good, Caller: nodes}, billing.Peer(nodes), "broke the handshake off", "certificate for \"billing\""},
		{"a stranger at the port for nodes", Acceptor{Files: good, Caller: nodes}, trustOnly(ca).Peer(nodes), "broke the handshake off (certificate required)", "didn't provide a certificate"},
		{"a node calls a program", Acceptor{Files: billing}, good.Peer(nodes), `is not for "node.c.spex"`, "broke the handshake off"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			refused, err := meet(t, &tt.server, tt.client)
			said := ""
			if err != nil {
				said = err.Error()
			}
			for _, side := range []struct{ who, got, want string }{{"client", said, tt.wantClient}, {"server", refused, tt.wantServer}} {
				if side.want == "" && side.got != "" || !strings.Contains(side.got, side.want) {
					t.Errorf("the %s says %q, want %q", side.who, side.got, side.want)
				}
			}
		})
	}
}

// Callers of HTTP/1.1 at a port for gRPC learn that they have the wrong port, also with TLS, where they offer no HTTP/2.
func TestHTTP1AtAPortForGRPC(t *testing.T) {
	ca := authority(t)
	files, err := Open(filesIn(t, leaf(t, ca, nil), ca), Options{Now: func() time.Time { return start }})
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Leaf)
	for name, tt := range map[string]struct {
		server credentials.TransportCredentials
		client *tls.Config
	}{
		"a server in plain text":      {PlainServer(), nil},
		"a server with TLS":           {(&Acceptor{Files: files}).Credentials(), &tls.Config{RootCAs: roots, ServerName: "n1.example.com", Time: func() time.Time { return start }}},
		"plain text at one with TLS":  {(&Acceptor{Files: files}).Credentials(), nil},
		"plain text at one with both": {(&Acceptor{Files: files, Plain: true}).Credentials(), nil},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := net.Pipe()
			done := make(chan error)
			go func() {
				_, _, err := tt.server.ServerHandshake(server)
				done <- err
			}()
			_ = client.SetDeadline(time.Now().Add(10 * time.Second))
			conn := client
			if tt.client != nil {
				conn = tls.Client(client, tt.client)
			}
			go func() { _, _ = io.WriteString(conn, "GET /v1/specs HTTP/1.1\r\n") }() // the answer comes before all is read
			answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
			text, err := io.ReadAll(answer.Body)
			if err != nil || answer.StatusCode != http.StatusBadRequest || !json.Valid(text) || !strings.Contains(string(text), "--http-listen") {
				t.Errorf("the answer is %s, %s, %v", answer.Status, text, err)
			}
			_ = client.Close()
			if err := <-done; !errors.Is(err, credentials.ErrConnDispatched) {
				t.Errorf("gRPC gets the connection: %v", err)
			}
		})
	}
}

// Each reason for which the other side ends a handshake has a meaning. It may have no log that says more.
func TestExplainAlerts(t *testing.T) {
	for alert, want := range map[string]string{
		"remote error: tls: unknown certificate authority":  "(unknown certificate authority): it does not accept the certificate of this side",
		"remote error: tls: certificate required":           "it wants a certificate from this side",
		"remote error: tls: protocol version not supported": "it wants another version of TLS",
		"remote error: tls: handshake failure":              "(handshake failure): if it is a Spex server, its log says why",
		"local error: tls: bad record MAC":                  "it may not trust the certificate of this side",
	} {
		op, text, _ := strings.Cut(alert, ": ")
		err := explain(&net.OpError{Op: op, Err: errors.New(text)}, "10.0.0.7:55", nil, "", start)
		if !strings.HasPrefix(err.Error(), "10.0.0.7:55 broke the handshake off") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", alert, err)
		}
	}
}
