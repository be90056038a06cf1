package server

import (
	"context"
	"fmt"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/auth/guard"
)

// Auth states how a server treats its callers.
type Auth struct {
	// Mode is what happens to callers that lack a right.
	Mode guard.Mode
	// AdminTokens is the file with the tokens of admins; empty means none.
	AdminTokens string
	// GrantsFile is the file that gives grants to the tokens in other files, in lines NAME FILE GRANT...; empty means none.
	GrantsFile string
}

// openGuard begins to look after callers. Nodes tell each other who called: so with --auth on, nobody else may
// reach the peer listener. Without TLS between nodes, only this machine protects it.
func (s *Server) openGuard() (err error) {
	cfg := s.cfg
	plain := s.security.peers == nil || cfg.TLS.Upgrade == UpgradeAccept || cfg.TLS.Upgrade == UpgradeDial
	if cfg.Auth.Mode == guard.On && plain && !isLoopback(cfg.PeerListen) {
		return fmt.Errorf("--auth on needs TLS between nodes, or whoever reaches --peer-listen %s could speak for any caller: give --peer-tls-cert, --peer-tls-key and --peer-tls-ca, and finish a --tls-upgrade of the nodes first", cfg.PeerListen)
	}
	s.guard, err = guard.New(guard.Config{
		Mode: cfg.Auth.Mode, AdminTokens: cfg.Auth.AdminTokens, GrantsFile: cfg.Auth.GrantsFile,
		Holders: holders{s.gate}, Logger: s.log, Clock: clusterClock{s},
	})
	if err != nil {
		return err
	}
	s.task(func() { s.guard.Run(s.ctx) })
	return nil
}

// holders are the callers that the catalog has, once the node is open.
type holders struct{ gate *gate }

func (h holders) Holder(id string) (auth.Holder, bool) {
	if h.gate.check() != nil {
		return auth.Holder{}, false
	}
	return h.gate.Node.Holder(id)
}

func (h holders) Refresh(ctx context.Context) error {
	if err := h.gate.check(); err != nil {
		return err
	}
	return h.gate.Node.Refresh(ctx)
}

func (h holders) CheckLoaded() error { return h.gate.CheckLoaded() }

// CatalogChanged returns nil before the node is open. The guard then looks again at its next tick.
func (h holders) CatalogChanged() <-chan struct{} {
	if h.gate.check() != nil {
		return nil
	}
	return h.gate.Node.CatalogChanged()
}

func (h holders) HoldersChanged() uint64 {
	if h.gate.check() != nil {
		return 0
	}
	return h.gate.Node.HoldersChanged()
}
