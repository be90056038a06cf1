package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/callctx"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Limits of ListChanges.
const (
	DefaultChanges = 100
	MaxChanges     = 1000
)

// CheckCreateToken checks and completes a request for a token.
func CheckCreateToken(r *spexv1.CreateTokenRequest, now time.Time) error {
	var c checks
	c.add(spec.CheckNamespace("name", r.GetName())) // a name has the same form and length
	if len(r.GetName()) > auth.MaxNameBytes {
		c.add(OverLimit("name", fmt.Sprintf("is %d bytes long, the limit is %d", len(r.GetName()), auth.MaxNameBytes), "choose a shorter one"))
	}
	if err := auth.CheckGrants(r.GetGrants()); err != nil {
		c.add(Malformed("grants", err.Error(), "see the roles in docs/security.md#roles"))
	}
	if r.GetExpiresAt() != nil && (r.ExpiresAt.CheckValid() != nil || !r.ExpiresAt.AsTime().After(now) || r.ExpiresAt.AsTime().After(maxEventTime)) {
		c.add(Malformed("expires_at", "is not a time in the future", "leave it out for a token that does not expire"))
	}
	return c.err
}

// CheckRevokeToken checks a request to revoke a token.
func CheckRevokeToken(r *spexv1.RevokeTokenRequest) error {
	if r.GetId() == "" {
		return Malformed("id", "is empty", "`spex token list` shows the ids")
	}
	return nil
}

// CheckChanges checks and completes a request for changes.
func CheckChanges(r *spexv1.ListChangesRequest) error {
	var c checks
	switch {
	case !r.GetAllNamespaces():
		c.namespace(&r.Namespace)
	case r.GetNamespace() != "":
		c.add(Malformed("namespace", "is set together with all_namespaces", "set one of them"))
	}
	if r.GetSince() != nil && r.Since.CheckValid() != nil {
		c.add(Malformed("since", "is not a time", "give seconds since 1970"))
	}
	c.count("limit", &r.Limit, DefaultChanges, MaxChanges)
	return c.err
}

// TokenOf returns the token that a request asks for, without its id and hash.
func TokenOf(r *spexv1.CreateTokenRequest) *statev1.Token {
	return &statev1.Token{Name: r.GetName(), Grants: r.GetGrants(), ExpiresAt: UnixNanos(r.GetExpiresAt())}
}

// TokenInfo describes a holder to an admin.
func TokenInfo(h auth.Holder) *spexv1.TokenInfo {
	info := &spexv1.TokenInfo{Id: h.ID, Name: h.Name, Grants: h.Grants(), CreatedAt: timestamppb.New(h.CreatedAt), CreatedBy: h.CreatedBy}
	if !h.ExpiresAt.IsZero() {
		info.ExpiresAt = timestamppb.New(h.ExpiresAt)
	}
	return info
}

// Tokens lists holders by name.
func Tokens(holders []auth.Holder) *spexv1.ListTokensResponse {
	resp := &spexv1.ListTokensResponse{}
	for _, h := range holders {
		resp.Tokens = append(resp.Tokens, TokenInfo(h))
	}
	slices.SortFunc(resp.Tokens, func(a, b *spexv1.TokenInfo) int {
		return cmp.Or(strings.Compare(a.GetName(), b.GetName()), strings.Compare(a.GetId(), b.GetId()))
	})
	return resp
}

// Changes answers ListChanges from a catalog.
func Changes(m *catalog.Catalog, r *spexv1.ListChangesRequest, limits callctx.Limits) *spexv1.ListChangesResponse {
	since := time.Time{}
	if r.GetSince() != nil {
		since = r.GetSince().AsTime()
	}
	list, more := m.Changes(int(r.GetLimit()), func(c *catalog.Change) bool {
		return !c.Time.Before(since) && (r.GetAllNamespaces() || c.Namespace == r.GetNamespace()) && limits.Allow(c.Namespace, c.Subject) &&
			(r.GetSubject() == "" || r.GetSubject() == c.Subject)
	})
	resp := &spexv1.ListChangesResponse{Truncated: more}
	for _, c := range list {
		resp.Changes = append(resp.Changes, &spexv1.Change{
			Time: timestamppb.New(c.Time), Principal: c.Principal, Address: c.Address, Action: c.Action, Namespace: c.Namespace, Subject: c.Subject, Detail: c.Detail,
		})
	}
	return resp
}
