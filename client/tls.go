package client

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// TLSFiles names PEM files for connections with TLS. The client reads them again before it opens a
// connection, so that a program need not be restarted when they are replaced. While new files do not
// fit together, the client goes on with the former ones, and logs why.
type TLSFiles struct {
	// CA has the authorities that the client trusts; empty means those of the machine.
	CA string
	// Cert and Key are the certificate of the client, and its private key. They are needed only if the
	// servers know callers by their certificates.
	Cert, Key string
	// ServerName is the name that the certificate of each server must have; empty means the host of
	// its address.
	ServerName string
}

// credentials returns the credentials of all connections.
func (o *Options) credentials() (credentials.TransportCredentials, error) {
	switch {
	case o.TLS != nil && o.TLSFiles != nil:
		return nil, errors.New("client: Options has both TLS and TLSFiles: give one of them")
	case o.TLS != nil:
		return tlsfiles.Explained(o.TLS), nil
	case o.TLSFiles == nil:
		return insecure.NewCredentials(), nil
	}
	f := o.TLSFiles
	files, err := tlsfiles.Open(tlsfiles.Names{Cert: f.Cert, Key: f.Key, CA: f.CA}, tlsfiles.Options{Logger: o.Logger})
	if err != nil {
		return nil, fmt.Errorf("client: TLS: %w", err)
	}
	return files.Dialler(f.ServerName), nil
}

// TLSError is in the chain of an *Error if the client could not open a connection with TLS. The client
// repeats such calls: another node may have other files, and the files may be replaced.
type TLSError struct {
	// Problem says what is wrong, with the address and the certificate.
	Problem string
}

// Error returns the problem.
func (e *TLSError) Error() string { return e.Problem }

// tlsError returns what is wrong with TLS according to the message of a failed call, or nil if that is
// not why the call failed. gRPC has the cause only as text.
func tlsError(message string) *TLSError {
	if _, quoted, found := strings.Cut(message, "connection error: desc = "); found {
		if desc, err := strconv.Unquote(quoted); err == nil {
			message = desc
		}
	}
	if _, problem, failed := strings.Cut(message, "authentication handshake failed: "); failed {
		return &TLSError{problem}
	}
	// A server may refuse the client's certificate only after the client's part of the handshake.
	if !strings.Contains(message, tlsfiles.BrokenOff) {
		return nil
	}
	for _, before := range []string{" preface: ", " settings frame: ", " reading from server: "} {
		if _, problem, found := strings.Cut(message, before); found {
			message = problem
		}
	}
	return &TLSError{message}
}
