package procstat

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestBytes(t *testing.T) {
	serve := func(page string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, page) }))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	a := serve("# HELP go_memstats_alloc_bytes_total Bytes.\ngo_memstats_alloc_bytes 7\ngo_memstats_alloc_bytes_total 1.5e+09\n")
	b, other := serve("go_memstats_alloc_bytes_total 20\n"), serve("up 1\n")
	if n, err := AllocatedBytes(t.Context(), []string{a, b}); n != 1_500_000_020 || err != nil {
		t.Errorf("%v bytes, %v", n, err)
	}
	if n, err := AllocatedBytes(t.Context(), []string{a, other}); err == nil || !strings.Contains(err.Error(), other) {
		t.Errorf("a server without the counter: %v bytes, %v", n, err)
	}
}
