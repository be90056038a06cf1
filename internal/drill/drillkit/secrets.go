// Package drillkit has what the cluster of spex drill --dev and the chaos tests share: the files with which a cluster runs as
// in production, a caller that keeps sending a revoked token, free ports, and the search for panics in logs. Some faults show only when
// tokens, a refused caller and a failure meet.
package drillkit

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/tlsfiles"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Secrets are the certificates, the gossip key and the admin token of one cluster. All nodes share them.
type Secrets struct {
	// CA, Cert, Key, GossipKeys and AdminTokens are the paths of the files.
	CA, Cert, Key, GossipKeys, AdminTokens string
	// Admin is the token in the file AdminTokens.
	Admin string

	authority *x509.CertPool
}

// NewSecrets writes new secrets into a directory. hosts are the IP addresses or DNS names of all nodes.
func NewSecrets(dir, cluster string, hosts ...string) (*Secrets, error) {
	ca, err := tlsfiles.NewAuthority(tlsfiles.CertRequest{Now: time.Now()})
	if err != nil {
		return nil, fmt.Errorf("make the authority of the cluster: %w", err)
	}
	node, err := ca.Node(tlsfiles.CertRequest{Name: "node", Hosts: hosts, Now: time.Now()}, cluster)
	if err != nil {
		return nil, fmt.Errorf("make the certificate of the nodes: %w", err)
	}
	s := &Secrets{
		CA:          filepath.Join(dir, "ca.crt"),
		Cert:        filepath.Join(dir, "node.crt"),
		Key:         filepath.Join(dir, "node.key"),
		GossipKeys:  filepath.Join(dir, "gossip.keys"),
		AdminTokens: filepath.Join(dir, "admin.token"),
		authority:   x509.NewCertPool(),
	}
	s.authority.AddCert(ca.Leaf)
	var forToken [auth.RandomBytes]byte
	var gossipKey [32]byte
	_, _ = rand.Read(forToken[:]) // it never fails
	_, _ = rand.Read(gossipKey[:])
	s.Admin, _ = auth.NewToken(forToken)
	files := map[string][]byte{
		s.CA:          ca.Cert,
		s.Cert:        node.Cert,
		s.Key:         node.Key,
		s.GossipKeys:  []byte(base64.StdEncoding.EncodeToString(gossipKey[:]) + "\n"),
		s.AdminTokens: []byte(s.Admin + "\n"),
	}
	for path, data := range files {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			return nil, fmt.Errorf("write the secrets of the cluster: %w", err)
		}
	}
	return s, nil
}

// Flags returns the flags of spex server that docs/production.md#install-the-nodes sets for TLS and tokens.
func (s *Secrets) Flags() []string {
	return []string{
		"--tls-cert", s.Cert, "--tls-key", s.Key, "--peer-tls-ca", s.CA, "--gossip-keys", s.GossipKeys,
		"--auth", "on", "--admin-token-file", s.AdminTokens,
	}
}

// TLS returns the configuration of a caller that trusts the nodes.
func (s *Secrets) TLS() *tls.Config { return &tls.Config{RootCAs: s.authority} }

// Transport returns TLS as an option of a plain gRPC connection.
func (s *Secrets) Transport() grpc.DialOption {
	return grpc.WithTransportCredentials(credentials.NewTLS(s.TLS()))
}

// Options returns o for a client that uses TLS and shows a token.
func (s *Secrets) Options(o client.Options, token string) client.Options {
	o.TLSFiles = &client.TLSFiles{CA: s.CA}
	o.Token = token
	return o
}

// Tokens are tokens that the catalog of a cluster has, or had.
type Tokens struct {
	// Service owns all namespaces and operates the cluster. Unlike the admin token, a node knows it only from its catalog.
	Service string
	// Revoked was valid once.
	Revoked string
}

// CreateTokens creates both tokens, and revokes one. admin is a client with the admin token.
func CreateTokens(ctx context.Context, admin *client.Client) (Tokens, error) {
	forgotten, err := createToken(ctx, admin, "forgotten-service")
	if err != nil {
		return Tokens{}, fmt.Errorf("create a token to revoke: %w", err)
	}
	if _, err := admin.RevokeToken(ctx, forgotten.GetInfo().GetId()); err != nil {
		return Tokens{}, fmt.Errorf("revoke a token: %w", err)
	}
	service, err := createToken(ctx, admin, "service")
	if err != nil {
		return Tokens{}, fmt.Errorf("create the token of the workload: %w", err)
	}
	return Tokens{Service: service.GetToken(), Revoked: forgotten.GetToken()}, nil
}

// createToken tries a few times. The client does not repeat this call, and the leaders of a new cluster still move.
func createToken(ctx context.Context, admin *client.Client, name string) (resp *spexv1.CreateTokenResponse, err error) {
	const attempts = 5
	grants := []*typesv1.Grant{{Role: auth.Owner, Namespace: auth.Everywhere}, {Role: auth.Operator}}
	for range attempts {
		resp, err = admin.CreateToken(ctx, &spexv1.CreateTokenRequest{Name: name, Grants: grants})
		if err == nil || signal.Sleep(ctx, time.Second) != nil {
			break
		}
	}
	return resp, err
}
