package catalog

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/sys/sorted"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// MaxTokens bounds the tokens of a cluster.
const MaxTokens = 10_000

// tokenHolders are the holders of tokens and certificates, by their ids. The lock of the machine guards them.
type tokenHolders struct{ tree sorted.Tree[*holder] }

// holder is a stored token with what follows from it. It is immutable.
type holder struct {
	token *statev1.Token
	view  auth.Holder
}

// newTokenHolders returns an empty set.
func newTokenHolders() tokenHolders {
	less := func(a, b *holder) bool { return a.token.GetId() < b.token.GetId() }
	return tokenHolders{sorted.New(less)}
}

func newHolder(t *statev1.Token) *holder {
	view := auth.Holder{
		ID: t.GetId(), Name: t.GetName(), Principal: "token:" + t.GetName(), Hash: t.GetHash(),
		Rights: auth.NewRights(t.GetGrants()), CreatedAt: time.Unix(0, t.GetCreatedAt()), CreatedBy: t.GetCreatedBy(),
	}
	if len(t.GetHash()) == 0 {
		view.Principal, view.Hash = t.GetId(), nil
	}
	if t.GetExpiresAt() != 0 {
		view.ExpiresAt = time.Unix(0, t.GetExpiresAt())
	}
	return &holder{token: t, view: view}
}

func (h tokenHolders) find(id string) (*holder, bool) {
	return h.tree.Get(&holder{token: &statev1.Token{Id: id}})
}

// Get returns the holder with an id.
func (h tokenHolders) Get(id string) (auth.Holder, bool) {
	found, ok := h.find(id)
	if !ok {
		return auth.Holder{}, false
	}
	return found.view, true
}

// All returns all holders, by id.
func (h tokenHolders) All() (list []auth.Holder) {
	h.tree.Scan(func(one *holder) bool {
		list = append(list, one.view)
		return true
	})
	return list
}

// Tokens returns the stored form of all holders, by id.
func (h tokenHolders) Tokens() (list []*statev1.Token) {
	h.tree.Scan(func(one *holder) bool {
		list = append(list, one.token)
		return true
	})
	return list
}

// Set stores a token, in place of another one with its id.
func (h tokenHolders) Set(t *statev1.Token) { h.tree.Set(newHolder(t)) }

// holderConflict states how a new token relates to the one that has its id.
type holderConflict int

const (
	// noConflict means that no token has the id, or that the id is that of a certificate, whose grants may change.
	noConflict holderConflict = iota
	// sameHolder means that the token is stored already.
	sameHolder
	// otherHolder means that another token has the id.
	otherHolder
)

// Compare compares a new token with the stored ones. The time and the author of a token do not count.
func (h tokenHolders) Compare(t *statev1.Token) holderConflict {
	old, exists := h.find(t.GetId())
	if !exists {
		return noConflict
	}
	same := proto.CloneOf(t)
	same.CreatedAt, same.CreatedBy = old.token.GetCreatedAt(), old.token.GetCreatedBy()
	switch {
	case proto.Equal(same, old.token):
		return sameHolder
	case len(t.GetHash()) > 0:
		return otherHolder
	}
	return noConflict
}

// Full reports whether there is no room for a token with a new id. Before that it removes the tokens that have
// expired by the time now.
func (h tokenHolders) Full(id string, now int64) bool {
	if _, exists := h.find(id); exists || h.tree.Len() < MaxTokens {
		return false
	}
	for _, t := range h.Tokens() {
		if at := t.GetExpiresAt(); at != 0 && at <= now {
			h.Delete(t.GetId())
		}
	}
	return h.tree.Len() >= MaxTokens
}

// Delete removes a holder, and reports whether it existed.
func (h tokenHolders) Delete(id string) bool {
	_, existed := h.tree.Delete(&holder{token: &statev1.Token{Id: id}})
	return existed
}
