package httpapi_test

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/transport/httpapi"
)

// brokenPages panic. The page /half has written something by then.
type brokenPages struct{}

func (brokenPages) Owns(path string) bool { return !strings.HasPrefix(path, "/v1/") }

func (brokenPages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/half" {
		_, _ = io.WriteString(w, "the first half")
	}
	panic("secret")
}

func TestPanicFailsOneRequest(t *testing.T) {
	for _, tt := range []struct {
		path   string
		cutOff bool
	}{
		{"/v1/namespaces/default/instances/i", false},
		{"/readyz", false},
		{"/page", false},
		{"/half", true},
	} {
		var log strings.Builder
		var brokenConn struct{ httpapi.Conn } // it panics at every call
		api, err := httpapi.New(httpapi.Config{Conn: brokenConn, Pages: brokenPages{}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		p := panics.Catch(func() { api.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+tt.path, nil)) })
		if strings.Count(log.String(), panics.Message) != 1 {
			t.Errorf("%s: the log: %s", tt.path, log.String())
		}
		if tt.cutOff {
			if p == nil || p.Value != http.ErrAbortHandler {
				t.Errorf("%s: the response is not cut off: %v", tt.path, p)
			}
			continue
		}
		st := answer{w.Code, w.Header(), w.Body.Bytes()}.refused(t)
		if p != nil || w.Code != http.StatusInternalServerError || st.Details[0].NotApplied || strings.Contains(st.Message, "secret") {
			t.Errorf("%s: %v, %d %s", tt.path, p, w.Code, w.Body)
		}
	}
}
