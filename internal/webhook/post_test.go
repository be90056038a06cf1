package webhook

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// post sends a test message to a server on this machine.
func post(t *testing.T, cfg Config) error {
	t.Helper()
	f := &Origin{ClusterID: "c1", ClusterName: "prod", Every: time.Hour}
	return newReceiver(cfg).post(t.Context(), f, f.Trial("n1", time.Now()))
}

func TestPost(t *testing.T) {
	var got *http.Request
	var body []byte
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got = r.Clone(context.Background())
		body, _ = io.ReadAll(r.Body)
	}))
	defer server.Close()
	secrets := filepath.Join(t.TempDir(), "secrets")
	for n, content := range []string{strings.Repeat("c2Vj", 10), strings.Repeat("c2Vj", 10) + "\n" + strings.Repeat("bmV3", 10)} {
		if err := os.WriteFile(secrets, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := post(t, Config{URL: server.URL + "/hook?key=1", Format: CloudEvents, SecretFile: secrets}); err != nil {
			t.Fatal(err)
		}
		if got.Method != http.MethodPost || got.URL.String() != "/hook?key=1" || got.Header.Get("Content-Type") != "application/cloudevents+json; charset=utf-8" || !strings.Contains(string(body), `"specversion":"1.0"`) {
			t.Errorf("%s %s %v: %s", got.Method, got.URL, got.Header, body)
		}
		if signatures := strings.Fields(got.Header.Get("Webhook-Signature")); len(signatures) != n+1 {
			t.Errorf("%d secrets make the signatures %q", n+1, signatures)
		}
	}
	if err := os.Remove(secrets); err != nil {
		t.Fatal(err)
	}
	got = nil
	if err := post(t, Config{URL: server.URL, Format: CloudEvents, SecretFile: secrets}); err == nil || got != nil {
		t.Errorf("a message without its secret was sent: %v", err)
	}
}

// Only the address of the operator is called, however the receiver answers, and a large answer is not read to its end.
func TestPostStaysWithItsAddress(t *testing.T) {
	var elsewhere atomic.Int32
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { elsewhere.Add(1) }))
	defer other.Close()
	var written atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/large":
			w.WriteHeader(http.StatusInternalServerError)
			for range 1000 {
				n, err := w.Write(make([]byte, 1<<20))
				written.Add(int64(n))
				if err != nil {
					return
				}
			}
		default:
			http.Redirect(w, r, other.URL, http.StatusTemporaryRedirect)
		}
	}))
	defer server.Close()
	err := post(t, Config{URL: server.URL + "/moved", Format: CloudEvents})
	if err == nil || !strings.Contains(err.Error(), "--notify-url") || elsewhere.Load() > 0 {
		t.Errorf("%v, and the other server was called %d times", err, elsewhere.Load())
	}
	if err := post(t, Config{URL: server.URL + "/large", Format: CloudEvents}); err == nil || len(err.Error()) > 1000 {
		t.Errorf("got %v", err)
	}
	server.Close() // waits for the handler
	if n := written.Load(); n > 100<<20 {
		t.Errorf("the receiver could send %d bytes", n)
	}
}

func TestConfigCheck(t *testing.T) {
	good := Config{URL: "https://hooks.test/secret", Format: Slack, Every: time.Hour, Kinds: []string{"deviation"}, Console: "https://spex.test"}
	if err := good.Check(); err != nil {
		t.Error(err)
	}
	if err := (&Config{}).Check(); err != nil {
		t.Errorf("no receiver: %v", err)
	}
	for want, change := range map[string]func(*Config){
		"--notify-url":         func(c *Config) { c.URL = "hooks.test/secret" },
		"--notify-url:":        func(c *Config) { c.URL = "ftp://hooks.test/secret" },
		"begins with https://": func(c *Config) { c.URL = "http://%zz/secret" },
		"--notify-console":     func(c *Config) { c.Console = "spex.test" },
		"--notify-format":      func(c *Config) { c.Format = "xml" },
		"--notify-kinds":       func(c *Config) { c.Kinds = []string{"deviation", "all"} },
		"--notify-every":       func(c *Config) { c.Every = time.Second },
		"--notify-secret-file": func(c *Config) { c.SecretFile = "/does/not/exist" },
		"no effect":            func(c *Config) { *c = Config{SecretFile: "file"} },
	} {
		c := good
		change(&c)
		if err := c.Check(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "/secret") {
			t.Errorf("%s: got %v", want, err)
		}
	}
}
