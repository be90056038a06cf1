package drillkit

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/sys/panics"
)

func TestFirstPanic(t *testing.T) {
	var recovered strings.Builder
	panics.Catch(func() { panic("boom") }).Log(slog.New(slog.NewJSONHandler(&recovered, nil)))
	for _, tt := range []struct{ log, want string }{
		{"", ""},
		{"INFO the instance \"panic: x\" deviates\n", ""},
		{strings.Repeat("long ", 100_000) + "\n" + recovered.String(), "boom"},
		{"INFO ready\npanic: nil map\n\ngoroutine 7", "panic: nil map"},
		{"INFO ready\nfatal error: concurrent map writes", "concurrent map writes"},
	} {
		path := filepath.Join(t.TempDir(), "log")
		if err := os.WriteFile(path, []byte(tt.log), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := FirstPanic(path)
		if err != nil || !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("got %q, %v; want %q", got, err, tt.want)
		}
	}
	if _, err := FirstPanic(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("a log that is missing counts as free of panics")
	}
}
