package kafka

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/wire/tlsfiles"
)

const dialTimeout = 5 * time.Second

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connection returns the options by which a client reaches the brokers and logs in.
func connection(c Config, o source.Options) ([]kgo.Opt, error) {
	dial := (&net.Dialer{Timeout: dialTimeout}).DialContext
	opts := []kgo.Opt{kgo.SeedBrokers(c.Brokers...), kgo.ClientID("spex-" + o.Name), kgo.DisableClientMetrics()}
	if c.TLS != nil {
		var err error
		if dial, err = c.TLS.over(dial, o); err != nil {
			return nil, fmt.Errorf("tls: %w", err)
		}
	}
	if c.SASL != nil {
		mechanism, err := c.SASL.mechanism(o.Getenv)
		if err != nil {
			return nil, fmt.Errorf("sasl: %w", err)
		}
		if mechanism.Name() == "PLAIN" && c.TLS == nil {
			o.Log.Warn("the password for Kafka travels in plain text: set tls in the mapping")
		}
		opts = append(opts, kgo.SASL(mechanism))
	}
	return append(opts, kgo.Dialer(dial)), nil
}

// over returns a dial function that opens TLS on the connections of dial.
func (t TLS) over(dial dialFunc, o source.Options) (dialFunc, error) {
	if (t.Cert == "") != (t.Key == "") {
		return nil, errors.New("give both cert and key, or neither")
	}
	if t.CA == "system" {
		t.CA = ""
	}
	files, err := tlsfiles.Open(tlsfiles.Names{CA: t.CA, Cert: t.Cert, Key: t.Key}, tlsfiles.Options{Logger: o.Log})
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		_ = files.Reload() // it logs its error, and the former files stay in use
		set := files.Current()
		host, _, _ := net.SplitHostPort(address)
		config := &tls.Config{RootCAs: set.Pool, ServerName: cmp.Or(t.ServerName, host), MinVersion: tls.VersionTLS12}
		if set.Certificate != nil {
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return set.Certificate, nil }
		}
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, fmt.Errorf("open TLS to %s: %w", address, err)
		}
		return secure, nil
	}, nil
}

func (s SASL) mechanism(getenv func(string) string) (sasl.Mechanism, error) {
	if _, _, err := s.credentials(getenv); err != nil {
		return nil, err
	}
	scramAuth := func(context.Context) (scram.Auth, error) {
		user, password, err := s.credentials(getenv)
		return scram.Auth{User: user, Pass: password}, err
	}
	switch strings.ToUpper(s.Mechanism) {
	case "PLAIN":
		return plain.Plain(func(context.Context) (plain.Auth, error) {
			user, password, err := s.credentials(getenv)
			return plain.Auth{User: user, Pass: password}, err
		}), nil
	case "SCRAM-SHA-256":
		return scram.Sha256(scramAuth), nil
	case "SCRAM-SHA-512":
		return scram.Sha512(scramAuth), nil
	}
	return nil, fmt.Errorf("mechanism %q: give PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512", s.Mechanism)
}

// credentials reads the user and the password. Its errors do not quote password_env or
// password_file, where a password may stand by mistake.
func (s SASL) credentials(getenv func(string) string) (user, password string, err error) {
	if (s.Username == "") == (s.UsernameEnv == "") {
		return "", "", errors.New("give either username or username_env")
	}
	if (s.PasswordEnv == "") == (s.PasswordFile == "") {
		return "", "", errors.New("give either password_env or password_file")
	}
	if user = s.Username; user == "" {
		if user = getenv(s.UsernameEnv); user == "" {
			return "", "", fmt.Errorf("username_env: the variable %s is not set", s.UsernameEnv)
		}
	}
	if s.PasswordEnv != "" {
		if password = getenv(s.PasswordEnv); password == "" {
			return "", "", errors.New("password_env: the variable that it names is not set")
		}
		return user, password, nil
	}
	text, err := os.ReadFile(s.PasswordFile)
	if err != nil {
		return "", "", fmt.Errorf("password_file cannot be read: %w", errors.Unwrap(err))
	}
	if password = strings.TrimRight(string(text), "\r\n"); password == "" {
		return "", "", errors.New("password_file is empty")
	}
	return user, password, nil
}

// remedy says what a person must do about an error. It is empty if waiting may be enough.
func remedy(err error) string {
	var untrusted *tls.CertificateVerificationError
	switch {
	case errors.As(err, &untrusted):
		return "set tls.ca to the authority of the brokers, and tls.server_name if their certificates have another name"
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		return "check the user and the password under sasl"
	case errors.Is(err, kerr.UnsupportedSaslMechanism), errors.Is(err, kerr.IllegalSaslState):
		return "check that the brokers offer sasl.mechanism on this port"
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return "allow this user to read the topic"
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return "allow this user to read the group, or set group to one that it may use"
	case errors.Is(err, kerr.InvalidSessionTimeout):
		return "set session_timeout to a time that the brokers allow"
	case errors.Is(err, kerr.InconsistentGroupProtocol):
		return "other programs use this group: set group to one of its own"
	}
	return ""
}

// withRemedy adds to an error what a person must do about it, if anything.
func withRemedy(err error) error {
	if text := remedy(err); text != "" {
		return fmt.Errorf("%w (%s)", err, text)
	}
	return err
}
