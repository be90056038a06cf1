package server

import (
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/sys/safefile"
)

// rememberAddresses updates the address book when gossip reports a change, until the server stops.
func (s *Server) rememberAddresses() {
	changes, cancel := s.gossip.Subscribe()
	defer cancel()
	failing := false
	for {
		self := s.self
		self.ClusterID = s.currentClusterID()
		err := s.book.Update(self, s.gossip.Members(), s.removed)
		if err != nil && !failing {
			s.log.Warn("cannot store the addresses of the other nodes: if all addresses of --join become stale, this node will not find the cluster after a restart", "error", err)
		}
		failing = err != nil
		select {
		case <-changes:
		case <-s.ctx.Done():
			return
		}
	}
}

// removed reports whether the cluster has removed a node, as far as this node knows.
func (s *Server) removed(id string) bool {
	n := s.Node()
	return n != nil && n.Removed(id)
}

// openBook reads the address book. If it cannot be read, the server begins a new one: the book only
// adds to the addresses of --join.
func (s *Server) openBook() {
	var err error
	if s.book, err = gossip.OpenAddressBook(s.cfg.DataDir, safefile.Files{}); err != nil {
		s.log.Warn("cannot read the stored addresses of the other nodes: this node begins a new address book", "error", err)
	}
}
