package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/wire/protocol"
)

// tokenFileAge is how long the client uses a token from a file before it reads the file again.
const tokenFileAge = time.Second

// tokenSource has the token that the calls of a client show. It is safe for concurrent use.
type tokenSource struct {
	file string

	mu    sync.Mutex // guards the fields below
	token string
	read  time.Time
	err   error
}

// tokenFromEnvironment takes the token from the environment, unless the options say who the client is.
func (o *Options) tokenFromEnvironment() {
	o.PlainToken = o.PlainToken || os.Getenv("SPEX_TOKEN_PLAIN") == "1"
	certificate := o.TLSFiles != nil && o.TLSFiles.Cert != "" || o.TLS != nil && (len(o.TLS.Certificates) > 0 || o.TLS.GetClientCertificate != nil)
	if o.Token != "" || o.TokenFile != "" || certificate || len(o.DialOptions) > 0 { // these may have credentials
		return
	}
	if o.TokenFile = os.Getenv("SPEX_TOKEN_FILE"); o.TokenFile == "" {
		o.Token = os.Getenv("SPEX_TOKEN")
	}
}

// tokens returns the source of the token that the options name, nil for none.
func (o *Options) tokens() (*tokenSource, error) {
	switch {
	case o.Token != "" && o.TokenFile != "":
		return nil, errors.New("client: Options has both Token and TokenFile: give one of them")
	case o.Token == "" && o.TokenFile == "":
		return nil, nil
	case o.Token != "":
		return &tokenSource{token: strings.TrimSpace(o.Token)}, nil
	}
	s := &tokenSource{file: o.TokenFile}
	_, err := s.current()
	return s, err
}

// current returns the token. If the file cannot be read, the token that it had before is still used.
func (s *tokenSource) current() (string, error) {
	if s == nil {
		return "", nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == "" || !s.read.IsZero() && time.Since(s.read) < tokenFileAge {
		return s.token, s.err
	}
	s.read = time.Now()
	data, err := os.ReadFile(s.file)
	token := protocol.FirstToken(string(data))
	if err == nil && token == "" {
		err = fmt.Errorf("%s is empty", s.file)
	}
	switch {
	case err == nil:
		s.token, s.err = token, nil
	case s.token == "":
		s.err = fmt.Errorf("client: the file with the token: %w", err)
	}
	return s.token, s.err
}

// bearer shows the token to one address.
type bearer struct {
	source *tokenSource
	// refused says why the token must not be sent there; "" if it may.
	refused string
}

// bearerFor returns what the calls to an address show. secure is set if the connection uses TLS.
func (s *tokenSource) bearerFor(address string, secure, plain bool) bearer {
	b := bearer{source: s}
	if !secure && !plain && !protocol.OnThisMachine(address) {
		b.refused = fmt.Sprintf("the token is not sent to %s in plain text, where others could read it: connect with TLS (SPEX_CA, Options.TLSFiles), or allow it in a network that encrypts (SPEX_TOKEN_PLAIN=1, Options.PlainToken)", address)
	}
	return b
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if b.refused != "" {
		return nil, status.Error(codes.Unauthenticated, b.refused)
	}
	token, err := b.source.current()
	if err != nil {
		return nil, status.Error(codes.Unauthenticated, err.Error())
	}
	return map[string]string{"authorization": "Bearer " + token}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials. bearerFor decides.
func (bearer) RequireTransportSecurity() bool { return false }
