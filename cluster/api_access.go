package cluster

import (
	"context"
	"crypto/rand"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/callctx"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CreateToken creates a token, or stores the grants of a certificate name. Only the answer has the token: the
// catalog gets the hash of its secret.
func (n *Node) CreateToken(ctx context.Context, req *spexv1.CreateTokenRequest) (*spexv1.CreateTokenResponse, error) {
	token, resp := api.TokenOf(req), &spexv1.CreateTokenResponse{}
	if req.GetCertificate() {
		token.Id = auth.CertificateID(req.GetName())
	} else {
		var random [auth.RandomBytes]byte
		_, _ = rand.Read(random[:]) // never fails
		text, made := auth.NewToken(random)
		resp.Token, token.Id, token.Hash = text, made.ID, made.Hash[:]
	}
	res, err := n.catalog.publish(ctx, &statev1.Command{Kind: &statev1.Command_PutToken{PutToken: &statev1.PutToken{Token: token}}})
	if err != nil {
		return nil, err
	}
	if h, ok := n.catalog.machine.Holder(token.Id); ok {
		resp.Info = api.TokenInfo(h)
	}
	resp.CatalogIndex = res.Index
	return resp, nil
}

// ListTokens lists the tokens, without their secrets.
func (n *Node) ListTokens(ctx context.Context, _ *spexv1.ListTokensRequest) (*spexv1.ListTokensResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	return api.Tokens(n.catalog.machine.Holders()), nil
}

// RevokeToken ends a token, or removes the grants of a certificate name.
func (n *Node) RevokeToken(ctx context.Context, req *spexv1.RevokeTokenRequest) (*spexv1.RevokeTokenResponse, error) {
	res, err := n.catalog.publish(ctx, &statev1.Command{Kind: &statev1.Command_RevokeToken{RevokeToken: &statev1.RevokeToken{Id: req.GetId()}}})
	if err != nil {
		return nil, err
	}
	return &spexv1.RevokeTokenResponse{Revoked: res.Changed, CatalogIndex: res.Index}, nil
}

// ListChanges lists who changed what.
func (n *Node) ListChanges(ctx context.Context, req *spexv1.ListChangesRequest) (*spexv1.ListChangesResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	return api.Changes(n.catalog.machine, req, callctx.LimitsFrom(ctx)), nil
}

// Holder finds the holder of a token or certificate.
func (n *Node) Holder(id string) (auth.Holder, bool) { return n.catalog.machine.Holder(id) }

// Refresh returns once this node's copy of the catalog has everything that was acknowledged before the call.
func (n *Node) Refresh(ctx context.Context) error { return n.catalog.refresh(ctx) }

// CatalogChanged returns a channel that is closed at the next change of this node's copy of the catalog.
func (n *Node) CatalogChanged() <-chan struct{} { return n.catalog.changes.Changed() }

// HoldersChanged returns a number that grows with each change of a holder.
func (n *Node) HoldersChanged() uint64 { return n.catalog.machine.HoldersChanged() }

// audit logs what a caller did, if the catalog does not record it.
func (n *Node) audit(ctx context.Context, text string, args ...any) {
	n.log.Info(text, append([]any{"audit", true, "principal", callctx.Principal(ctx), "address", callctx.Address(ctx)}, args...)...)
}
