package server

import (
	"strings"

	"github.com/spexio/spex/internal/auth/guard"
)

// warnOpen logs once, at the start, what anybody who reaches the server may do.
func (s *Server) warnOpen() {
	var open []string
	if s.security.clients == nil {
		open = append(open, "clients connect without TLS")
	}
	if s.security.peers == nil {
		open = append(open, "nodes connect without TLS")
	}
	if s.security.keys == nil && s.cfg.Gossip != "" {
		open = append(open, "gossip has no keys")
	}
	if s.cfg.Auth.Mode != guard.On {
		open = append(open, "every caller may do everything")
	}
	if len(open) > 0 {
		s.log.Warn("this server is open: only a network that keeps strangers out protects it", "open", strings.Join(open, ", "), "see", "docs/security.md#tls")
	}
}
