package guard

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/wire/callctx"
)

// proof is what a caller shows of itself: a token, or the name in its certificate.
type proof struct {
	id    string
	token auth.Token // zero for a certificate
}

func (p proof) String() string {
	if name, ok := strings.CutPrefix(p.id, auth.CertificateID("")); ok {
		return "the certificate name " + name
	}
	return "the token " + p.id
}

// InProcess is the address of the HTTP front's connection to the gRPC server of the same process. Only
// this connection may say who the caller behind it is: no caller from outside can have an address of
// this type.
type InProcess struct{}

// Network returns "in-process".
func (InProcess) Network() string { return "in-process" }

// String returns "in-process".
func (InProcess) String() string { return "in-process" }

// proofOf reads the proof and the address of a caller from the context of its call.
func proofOf(ctx context.Context) (p proof, address string, err error) {
	certificate := ""
	if from, ok := peer.FromContext(ctx); ok {
		if _, inside := from.Addr.(InProcess); inside {
			address = first(ctx, callctx.AddressHeader)
			if certificate, err = url.PathUnescape(first(ctx, callctx.CertificateHeader)); err != nil {
				return p, address, err
			}
		} else if from.Addr != nil {
			address = from.Addr.String()
		}
		if info, ok := from.AuthInfo.(credentials.TLSInfo); ok {
			certificate = CertificateName(&info.State)
		}
	}
	lines := metadata.ValueFromIncomingContext(ctx, "authorization")
	if len(lines) == 0 {
		if certificate != "" {
			p.id = auth.CertificateID(certificate)
		}
		return p, address, nil
	}
	kind, text, _ := strings.Cut(lines[0], " ")
	if len(lines) > 1 || !strings.EqualFold(kind, "Bearer") {
		return p, address, fmt.Errorf("the header Authorization must be there once, in the form 'Bearer TOKEN'")
	}
	p.token, err = auth.ParseToken(strings.TrimSpace(text))
	p.id = p.token.ID
	return p, address, err
}

func first(ctx context.Context, key string) string {
	if v := metadata.ValueFromIncomingContext(ctx, key); len(v) > 0 {
		return v[0]
	}
	return ""
}

// CertificateName returns the name in a client certificate that the server has verified: its common name,
// or else its first DNS name. It returns "" without such a certificate.
func CertificateName(state *tls.ConnectionState) string {
	if state == nil || len(state.VerifiedChains) == 0 || len(state.VerifiedChains[0]) == 0 {
		return ""
	}
	leaf := state.VerifiedChains[0][0]
	if leaf.Subject.CommonName == "" && len(leaf.DNSNames) > 0 {
		return leaf.DNSNames[0]
	}
	return leaf.Subject.CommonName
}

// hostOf returns the host of an address, so that refusals of one caller count together.
func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
