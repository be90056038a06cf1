package server

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/auth/guard"
)

// With --auth on, nobody but the nodes may reach the peer listener: they say who called.
func TestCallersNeedProtectedPeers(t *testing.T) {
	for _, tt := range []struct {
		listen string
		mode   guard.Mode
		ok     bool
	}{
		{"127.0.0.1:0", guard.On, true},
		{"localhost:0", guard.On, true},
		{"0.0.0.0:0", guard.On, false},
		{"192.0.2.1:7500", guard.On, false},
		{"0.0.0.0:0", guard.Log, true},
		{"0.0.0.0:0", guard.Off, true},
	} {
		s := &Server{cfg: Config{PeerListen: tt.listen, Auth: Auth{Mode: tt.mode}}, gate: &gate{}, ctx: t.Context()}
		if err := s.openGuard(); (err == nil) != tt.ok || err != nil && !strings.Contains(err.Error(), "--peer-tls-cert") {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
