package backup

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// openWithRole opens a fake bucket with --s3-iam. Requests for the role reach the handler and nothing else.
func openWithRole(t *testing.T, key string, handler http.HandlerFunc) (*bucket, error) {
	service := httptest.NewServer(handler)
	t.Cleanup(service.Close)
	usual := http.DefaultTransport
	t.Cleanup(func() { http.DefaultTransport = usual })
	http.DefaultTransport = &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != service.Listener.Addr().String() {
			t.Errorf("the role was asked for at %s", address)
			return nil, net.ErrClosed
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	for _, name := range []string{
		"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
		"AWS_CONTAINER_AUTHORIZATION_TOKEN", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
	} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", service.URL)
	_, url := startFakeS3(t, "backups")
	env := map[string]string{"AWS_ENDPOINT_URL": url, "AWS_REGION": "here", "AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": key}
	return openBucket(appWith(t, env), "s3://backups", true)
}

func roleUntil(year int) string {
	return fmt.Sprintf(`{"AccessKeyId":"key","SecretAccessKey":"secret","Expiration":"%d-01-01T00:00:00Z"}`, year)
}

func TestARoleSaysWhyItGivesNoCredentials(t *testing.T) {
	for name, c := range map[string]struct {
		key    string
		status int
		body   string
		says   string
	}{
		"it works":        {"", http.StatusOK, roleUntil(2200), ""},
		"keys come first": {"key", http.StatusForbidden, "", ""},
		"forbidden":       {"", http.StatusForbidden, "", "role was refused with status 403"},
		"throttled":       {"", http.StatusTooManyRequests, "", "role was refused with status 429"},
		"out of order":    {"", http.StatusServiceUnavailable, "", "role was refused with status 503"},
		"absent":          {"", http.StatusNotFound, "", "the machine has no role: 404"},
		"empty":           {"", http.StatusOK, "{}", "role gave no key"},
		"garbled":         {"", http.StatusOK, "<html>", "its role does not work"},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := openWithRole(t, c.key, func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
			})
			if err == nil {
				_, err = b.List(t.Context(), "")
			}
			if (err == nil) != (c.says == "") || !strings.Contains(fmt.Sprint(err), c.says) {
				t.Errorf("got %v, want %q", err, c.says)
			}
		})
	}
}

func TestARoleThatIsRefusedAtItsRenewal(t *testing.T) {
	var refused atomic.Bool
	b, err := openWithRole(t, "", func(w http.ResponseWriter, _ *http.Request) {
		if refused.Load() {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprint(w, roleUntil(2020))
	})
	if err != nil {
		t.Fatal(err)
	}
	refused.Store(true)
	if err := b.Remove(t.Context(), "x"); !strings.Contains(fmt.Sprint(err), "role was refused with status 403") {
		t.Errorf("got %v", err)
	}
}
