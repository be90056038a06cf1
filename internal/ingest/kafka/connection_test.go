package kafka

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/wire/tlsfiles"
)

const secret = "s3cret-word"

func getenv(name string) string { return map[string]string{"USER": "spex", "PASSWORD": secret}[name] }

func TestMistakesInTheConfiguration(t *testing.T) {
	const base = "brokers: [localhost:1], topics: [jobs], "
	for text, says := range map[string]string{
		"topics: [jobs]":         "brokers is missing",
		"brokers: [localhost:1]": "topics is missing",
		"brokers: [localhost:1, localhost], topics: [jobs]":            "entry 2 is not HOST:PORT",
		"brokers: ['localhost:1,localhost:2'], topics: [jobs]":         "entry 1 is not HOST:PORT",
		"brokers: ['ssl://u:" + secret + "@localhost:1'], topics: [j]": "entry 1 is not HOST:PORT",
		"brokers: [localhost:1], topics: ['jobs.*']":                   `"jobs.*" is no name of a topic`,

		base + "envelope: avro":                                     "give json, debezium, flattened or cloudevents",
		base + "types: {a: Date}":                                   "only for envelope: debezium",
		base + "envelope: debezium, types: {a: Decimal}":            "give Decimal(SCALE), Date,",
		base + "since: yesterday":                                   "such as 2026-01-02",
		base + "session_timeout: 5ms":                               "too short",
		base + "tls: {cert: a.pem}":                                 "both cert and key",
		base + "tls: {ca: missing.pem}":                             "missing.pem",
		base + "sasl: {password_env: PASSWORD}":                     "either username or username_env",
		base + "sasl: {username: a}":                                "either password_env or password_file",
		base + "sasl: {username_env: U, password_env: P}":           "the variable U is not set",
		base + "sasl: {username: a, password_env: PASSWORD}":        "give PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512",
		base + "sasl: {username: a, password_env: " + secret + "}":  "is not set",
		base + "sasl: {username: a, password_file: " + secret + "}": "password_file cannot be read",
	} {
		var c Config
		must(t, yaml.Unmarshal([]byte("{"+text+"}"), &c))
		_, err := New(c, source.Options{Name: "test", Getenv: getenv, Log: slog.New(slog.DiscardHandler)})
		if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: got %v, want %q and no secret", text, err, says)
		}
	}
}

func TestSASL(t *testing.T) {
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		t.Run(mechanism, func(t *testing.T) {
			b := newBroker(t, 1, kfake.EnableSASL(), kfake.Superuser(mechanism, "spex", secret))
			config := b.config()
			config.SASL = &SASL{Mechanism: strings.ToLower(mechanism), UsernameEnv: "USER", PasswordEnv: "PASSWORD"}
			c := prepare(t).start(config, source.Options{Getenv: getenv})
			c.awaitStatus(source.Status{})
			c.stop()
			if log := c.log.String(); strings.Contains(log, secret) || strings.Contains(log, "plain text") != (mechanism == "PLAIN") {
				t.Errorf("the log is %q", log)
			}
		})
	}
}

func TestPasswordFileIsReadAgain(t *testing.T) {
	b := newBroker(t, 1, kfake.EnableSASL(), kfake.Superuser("PLAIN", "spex", secret))
	file := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(file, []byte(secret+"\n"), 0o600))
	config := b.config()
	config.SASL = &SASL{Mechanism: "PLAIN", Username: "spex", PasswordFile: file}
	c := consume(t, config)
	c.awaitStatus(source.Status{})
	c.awaitChecks()
	must(t, os.WriteFile(file, []byte("not-"+secret), 0o600))
	b.setCut(true)
	b.setCut(false)
	c.await("the login fails", func() bool {
		if strings.Contains(fmt.Sprint(c.status, &c.log), secret) {
			t.Errorf("the password is in %v or %s", c.status, &c.log)
		}
		return c.status.Err != nil
	})
	must(t, os.WriteFile(file, []byte(secret), 0o600))
	c.awaitStatus(source.Status{})
}

func TestRefusalsAtTheStartEndTheRun(t *testing.T) {
	for says, fault := range map[string]kfake.Fault{
		"allow this user to read the topic": {Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.TopicAuthorizationFailed},
		"topic jobs: TOPIC_AUTHORIZATION":   {Keys: []kmsg.Key{kmsg.Metadata}, Err: kerr.TopicAuthorizationFailed},
		"allow this user to read the group": {Keys: []kmsg.Key{kmsg.JoinGroup}, Err: kerr.GroupAuthorizationFailed},
		"set session_timeout":               {Keys: []kmsg.Key{kmsg.JoinGroup}, Err: kerr.InvalidSessionTimeout},
	} {
		t.Run(says, func(t *testing.T) {
			b := newBroker(t, 1)
			fault.Count = -1
			b.Fault(fault)
			if err := consume(t, b.config()).end(); !strings.Contains(err.Error(), says) {
				t.Errorf("ended by %v", err)
			}
		})
	}
	t.Run("password", func(t *testing.T) {
		b := newBroker(t, 1, kfake.EnableSASL(), kfake.Superuser("PLAIN", "spex", "another"))
		// Real brokers say why they refuse, where the fake one only closes the connection.
		b.ControlKey(int16(kmsg.SASLAuthenticate), func(req kmsg.Request) (kmsg.Response, error, bool) {
			b.KeepControl()
			resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
			resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
			return resp, nil, true
		})
		config := b.config()
		config.SASL = &SASL{Mechanism: "PLAIN", Username: "spex", PasswordEnv: "PASSWORD"}
		err := prepare(t).start(config, source.Options{Getenv: getenv}).end()
		if !strings.Contains(err.Error(), "check the user and the password") || strings.Contains(err.Error(), secret) {
			t.Errorf("ended by %v", err)
		}
	})
}

func TestASlowRefusalAtTheStartEndsTheRun(t *testing.T) {
	b := newBroker(t, 1)
	b.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.TopicAuthorizationFailed, Count: -1})
	// Each check of the source asks for offsets twice. The fetch is answered only after several checks.
	checked := make(chan struct{})
	asked := 0
	b.ControlKey(int16(kmsg.ListOffsets), func(kmsg.Request) (kmsg.Response, error, bool) {
		asked++
		if asked == 20 {
			close(checked)
		}
		return nil, nil, false
	})
	b.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
		b.DropControl()
		b.SleepControl(func() { <-checked })
		return nil, nil, false
	})
	err := consume(t, b.config()).end()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("ended by %v", err)
	}
}

func TestLaterRefusalIsAnOutage(t *testing.T) {
	b := newBroker(t, 1)
	b.produce(jobs(0, 1)...)
	c := consume(t, b.config())
	b.awaitCommitted(1)
	refusal := b.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.TopicAuthorizationFailed, Count: -1})
	b.produce(jobs(0, 1)...)
	c.awaitOutage("allow this user to read the topic")
	refusal.Remove()
	c.awaitStatus(source.Status{})
	c.awaitOffsets(0, 1)
}

func TestTLS(t *testing.T) {
	now, dir := time.Now(), t.TempDir()
	authority, err := tlsfiles.NewAuthority(tlsfiles.CertRequest{Now: now})
	must(t, err)
	server, err := authority.Node(tlsfiles.CertRequest{Name: "broker", Hosts: []string{"broker.test"}, Now: now}, "kafka")
	must(t, err)
	client, err := authority.Client(tlsfiles.CertRequest{Name: "spex", Now: now})
	must(t, err)
	files := TLS{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), ServerName: "broker.test"}
	must(t, client.Write(files.Cert, files.Key))
	must(t, os.WriteFile(files.CA, authority.Cert, 0o600))
	pair, err := tls.X509KeyPair(server.Cert, server.Key)
	must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(authority.Leaf)
	b := newBroker(t, 1, kfake.TLS(&tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}))
	with := func(files *TLS) *consumer {
		config := b.config()
		config.TLS = files
		return consume(t, config)
	}

	with(&files).awaitStatus(source.Status{})
	for _, wrong := range []TLS{{CA: files.CA}, {CA: "system", ServerName: files.ServerName}} {
		if err := with(&wrong).end(); !strings.Contains(err.Error(), "set tls.ca") {
			t.Errorf("%+v: ended by %v", wrong, err)
		}
	}
	with(&TLS{CA: files.CA, ServerName: files.ServerName}).awaitOutage("reach Kafka")
	with(nil).awaitOutage("reach Kafka")
}
