package gossip

import (
	"bytes"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spexio/spex/internal/sys/hclogslog"
)

// TestMemberlistIsQuiet: the log has memberlist's errors, but neither its messages about its usual
// work nor the errors that the end of this node causes.
func TestMemberlistIsQuiet(t *testing.T) {
	var out bytes.Buffer
	var ending atomic.Bool
	log := hclogslog.StdLogger(slog.New(levelHandler{slog.NewTextHandler(&out, nil), &ending, &saidMessages{}}).With("node", "n1"))
	log.Print("[INFO] memberlist: hello")
	if out.Len() > 0 {
		t.Errorf("the log is\n%s", out.String())
	}
	log.Print("[ERR] memberlist: Failed to send gossip to n2")
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `level=ERROR msg="memberlist: Failed`) {
		t.Errorf("the log is\n%s", got)
	}
	out.Reset()
	ending.Store(true)
	log.Print("[ERR] memberlist: Failed to send gossip to n2: use of closed network connection")
	if out.Len() > 0 {
		t.Errorf("the log is\n%s", out.String())
	}
}
