package nodelog

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/sys/hclogslog"
)

// TestRaftIsQuiet: the log has the warnings of Raft, and nothing about its usual work or
// about an unreachable node, except its loss, once.
func TestRaftIsQuiet(t *testing.T) {
	var out bytes.Buffer
	raft := hclogslog.Quiet(slog.New(ForRaft(slog.NewTextHandler(&out, nil), &RaftLost{})))
	raft.Info("entering follower state")
	raft.Error("failed to heartbeat to", "peer", "n2")
	if out.Len() > 0 {
		t.Errorf("the log is\n%s", out.String())
	}
	for _, peer := range []string{"n2", "n2", "n3", "n2"} {
		raft.Warn("failed to contact", "server-id", peer, "time", "1.5s")
	}
	if got := out.String(); strings.Count(got, "\n") != 2 || strings.Count(got, "server-id=n2") != 1 {
		t.Errorf("the loss of two peers is logged as\n%s", got)
	}
	out.Reset()
	raft.Warn("failed to contact quorum of nodes, stepping down")
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "level=WARN") {
		t.Errorf("the log is\n%s", got)
	}
}
