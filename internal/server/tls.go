package server

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/wire/tlsfiles"
	"github.com/spexio/spex/transport"
)

// TLS names the files that protect the listeners of a server. They are read again while the server
// runs. With the zero value all listeners are open.
type TLS struct {
	// Cert and Key are for the listeners for clients, over gRPC and HTTP. ClientCA has the
	// authorities of clients' certificates; a client needs none, but one that it sends is verified.
	Cert, Key, ClientCA string
	// PeerCert, PeerKey and PeerCA are for the connections between nodes. The certificate must have
	// the DNS name tlsfiles.NodeName of the cluster. Without PeerCert and PeerKey, Cert and Key serve for
	// both.
	PeerCert, PeerKey, PeerCA string
	// GossipKeys has the keys of gossip; see gossip.ParseKeys.
	GossipKeys string
	// Upgrade lets nodes and clients in that use no TLS yet.
	Upgrade Upgrade
}

// Upgrade is how far a running cluster is on its way to TLS, or back. All nodes must have made a step
// before the first one makes the next.
type Upgrade string

// The steps of an upgrade, in their order.
const (
	// UpgradeAccept understands TLS and plain text, and sends plain text to other nodes.
	UpgradeAccept Upgrade = "accept"
	// UpgradeDial understands both, and uses TLS itself.
	UpgradeDial Upgrade = "dial"
	// UpgradeClients refuses plain text between nodes, but not from clients.
	UpgradeClients Upgrade = "clients"
	// UpgradeDone refuses plain text.
	UpgradeDone Upgrade = ""
)

// peersPlain reports whether other nodes may use plain text.
func (u Upgrade) peersPlain() bool { return u == UpgradeAccept || u == UpgradeDial }

// security has the files of a server that uses TLS.
type security struct {
	clients *tlsfiles.Acceptor // nil if the listeners for clients are open
	plain   *plainAnswer       // nil if clients is nil
	peers   *tlsfiles.Acceptor // nil if the listener for peers is open
	keys    gossip.Keys        // nil if gossip is open
	again   []chan struct{}    // each makes a goroutine read its files again
}

// certificateEnds returns when the certificates of the listeners end, by those who connect to them.
func (s *Server) certificateEnds() map[string]time.Time {
	ends := map[string]time.Time{}
	for callers, a := range map[string]*tlsfiles.Acceptor{"clients": s.security.clients, "nodes": s.security.peers} {
		if a == nil {
			continue
		}
		if _, at := a.Files.Ends(); !at.IsZero() {
			ends[callers] = at
		}
	}
	return ends
}

// certificateAlarms returns a sentence for each file with a certificate that is about to end.
func (s *Server) certificateAlarms() (alarms []string) {
	for _, a := range []*tlsfiles.Acceptor{s.security.clients, s.security.peers} {
		if a != nil {
			alarms = append(alarms, a.Files.Alarms()...)
		}
	}
	slices.Sort(alarms)
	return slices.Compact(alarms) // both listeners may have the same files
}

// openTLS reads the files of TLS.
func (s *Server) openTLS() error {
	t := s.cfg.TLS
	if err := s.openClientTLS(t); err != nil {
		return err
	}
	if err := s.openPeerTLS(t); err != nil {
		return err
	}
	return s.openKeys(t.GossipKeys)
}

func (s *Server) openClientTLS(t TLS) error {
	if t.Cert == "" && t.Key == "" {
		if t.ClientCA != "" {
			return fmt.Errorf("--tls-client-ca %s: clients' certificates need TLS: give --tls-cert and --tls-key too", t.ClientCA)
		}
		return nil
	}
	files, err := s.openFiles(tlsfiles.Names{Cert: t.Cert, Key: t.Key, CA: t.ClientCA}, nil)
	if err != nil {
		return fmt.Errorf("--tls-cert, --tls-key and --tls-client-ca: %w", err)
	}
	s.security.plain = newPlainAnswer()
	s.security.clients = &tlsfiles.Acceptor{
		Files: files, Plain: t.Upgrade != UpgradeDone, Inner: isInner, Reject: s.security.plain.take,
		Refused: newRefusals(s.log, "refused a client's connection").log,
	}
	return nil
}

func (s *Server) openPeerTLS(t TLS) error {
	names := tlsfiles.Names{Cert: t.PeerCert, Key: t.PeerKey, CA: t.PeerCA}
	if names == (tlsfiles.Names{}) {
		return nil
	}
	if names.Cert == "" && names.Key == "" {
		names.Cert, names.Key = t.Cert, t.Key
	}
	role := tlsfiles.NodeName(s.cfg.ClusterName)
	files, err := s.openFiles(names, tlsfiles.CheckRole(role, time.Now))
	if err != nil {
		return fmt.Errorf("--peer-tls-cert, --peer-tls-key and --peer-tls-ca: %w", err)
	}
	s.security.peers = &tlsfiles.Acceptor{
		Files: files, Caller: role, Plain: t.Upgrade.peersPlain(), Refused: newRefusals(s.log, "refused a connection to the port for nodes").log,
	}
	return nil
}

// dialCredentials returns the credentials of the connections to other nodes.
func (s *Server) dialCredentials() credentials.TransportCredentials {
	if p := s.security.peers; p != nil && s.cfg.TLS.Upgrade != UpgradeAccept {
		return p.Files.Peer(p.Caller)
	}
	return tlsfiles.Plain()
}

// peerOptions returns the options of the gRPC server for other nodes.
func (s *Server) peerOptions() []transport.PeerServerOption {
	if s.security.peers == nil {
		return nil
	}
	return []transport.PeerServerOption{transport.WithPeerGRPC(grpc.Creds(s.security.peers.Credentials()))}
}

// openFiles reads the files of one side, and reads them again while the server runs.
func (s *Server) openFiles(names tlsfiles.Names, check func(*tlsfiles.Set) error) (*tlsfiles.Files, error) {
	files, err := tlsfiles.Open(names, tlsfiles.Options{Check: check, Logger: s.log})
	if err != nil {
		return nil, err
	}
	again := make(chan struct{}, 1)
	s.security.again = append(s.security.again, again)
	s.task(func() { files.Watch(s.ctx, again) })
	return files, nil
}

// Reload reads the files of TLS again at once. A server also does so every ten seconds.
func (s *Server) Reload() {
	for _, again := range s.security.again {
		select {
		case again <- struct{}{}:
		default: // it is about to read them
		}
	}
}

// clientCredentials returns the options of the gRPC server for clients.
func (s *Server) clientCredentials() []grpc.ServerOption {
	if s.security.clients == nil {
		return []grpc.ServerOption{grpc.Creds(tlsfiles.PlainServer())}
	}
	return []grpc.ServerOption{grpc.Creds(s.security.clients.Credentials())}
}

// secureHTTP returns the listener for HTTP with the same protection as the one for gRPC.
func (s *Server) secureHTTP(l net.Listener) net.Listener {
	if s.security.clients == nil {
		return l
	}
	return s.security.clients.Listener(l)
}

// refusals logs refused connections, but the same problem of a host at most every ten seconds: a
// program with a wrong certificate tries again and again.
type refusals struct {
	logger  *slog.Logger
	message string

	mu     sync.Mutex
	logged map[string]time.Time // by problem, which names the host
}

func newRefusals(logger *slog.Logger, message string) *refusals {
	return &refusals{logger: logger, message: message, logged: map[string]time.Time{}}
}

func (r *refusals) log(address string, err error) {
	const every, most = 10 * time.Second, 1000
	host, _, splitErr := net.SplitHostPort(address)
	if splitErr != nil {
		host = address
	}
	key := host + ": " + strings.ReplaceAll(err.Error(), address, host)
	now := time.Now()
	r.mu.Lock()
	last, seen := r.logged[key]
	due := !seen || now.Sub(last) >= every
	if due {
		if len(r.logged) >= most {
			clear(r.logged)
		}
		r.logged[key] = now
	}
	r.mu.Unlock()
	if due {
		r.logger.Warn(r.message, "address", address, "problem", err)
	}
}
