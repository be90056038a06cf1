package server

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/wire/tlsfiles"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard/store"
)

func startReady(t *testing.T, change func(*Config)) *Server {
	t.Helper()
	s := startOne(t, change)
	if err := s.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestNotReadyWithADamagedShard(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config := func(c *Config) { c.DataDir, c.Shards = dir, 2 }
	if err := startReady(t, config).Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "raft", "groups", "0002", "stable*"))
	if len(files) != 1 || os.WriteFile(files[0], []byte("damaged"), 0o600) != nil {
		t.Fatalf("cannot damage %v", files)
	}
	if code, body, _ := readyz(t, startReady(t, config)); code != http.StatusServiceUnavailable || !strings.Contains(body, "it cannot open shard 2:") {
		t.Errorf("/readyz: %d %s", code, body)
	}
}

func TestReadyAgainWhenTheShardsOpen(t *testing.T) {
	t.Parallel()
	const size = 1 << 30
	var used atomic.Uint64
	s := startReady(t, func(c *Config) {
		c.Space = diskspace.DefaultLimits()
		c.Hooks.Space = func() (store.Usage, error) { return store.Usage{FreeBytes: size - used.Load(), TotalBytes: size}, nil }
	})
	used.Store(size - 1<<20)
	awaitReadyz(t, s, http.StatusServiceUnavailable, "it cannot open shard 1:")
	used.Store(0)
	awaitReadyz(t, s, http.StatusOK, "ready")
}

func TestStatusNamesACertificateThatEnds(t *testing.T) {
	t.Parallel()
	files := TLS{Cert: filepath.Join(t.TempDir(), "node.crt"), Key: filepath.Join(t.TempDir(), "node.key")}
	pair, err := tlsfiles.NewAuthority(tlsfiles.CertRequest{Now: time.Now(), Life: 5 * time.Minute})
	if err := errors.Join(err, pair.Write(files.Cert, files.Key)); err != nil {
		t.Fatal(err)
	}
	status, err := startReady(t, func(c *Config) { c.TLS = files }).Node().Status(t.Context(), &spexv1.GetStatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if alarms := status.GetNodes()[0].GetAlarms(); len(alarms) != 1 || !strings.Contains(alarms[0], files.Cert+" expires on") {
		t.Errorf("alarms %q", alarms)
	}
}
