package auth

import (
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Rights are the grants of a caller in a form that is quick to look up. They do not change.
type Rights struct {
	grants     []*typesv1.Grant
	everywhere scopes
	// namespaces has the namespaces that a grant names. Grants for all namespaces are part of each.
	namespaces map[string]*scopes
	limits     [lastRole + 1]map[string][]string
}

// scopes has the scope of each role in one namespace.
type scopes [lastRole + 1]Scope

// Scope states what a caller may touch in a namespace.
type Scope struct {
	Granted bool
	// Specs names the only specifications that the caller may touch; nil means all.
	Specs []string
}

// Has reports whether the scope has a specification.
func (s Scope) Has(spec string) bool {
	return s.Granted && (s.Specs == nil || slices.Contains(s.Specs, spec))
}

// All are the rights of a caller that may do everything.
var All = NewRights([]*typesv1.Grant{{Role: Admin, Namespace: Everywhere}})

// None are the rights of a caller without a grant.
var None = NewRights(nil)

// NewRights returns the rights that the grants give together.
func NewRights(grants []*typesv1.Grant) *Rights {
	r := &Rights{grants: grants, namespaces: map[string]*scopes{}}
	r.everywhere = scopesOf(grants, Everywhere)
	for _, g := range grants {
		if name := g.GetNamespace(); name != Everywhere && r.namespaces[name] == nil {
			in := scopesOf(grants, name)
			r.namespaces[name] = &in
		}
	}
	for role := range r.limits {
		r.limits[role] = r.limitsOf(typesv1.Role(role))
	}
	return r
}

func scopesOf(grants []*typesv1.Grant, namespace string) (in scopes) {
	for want := range in {
		all := false
		for _, g := range grants {
			if g.GetNamespace() != Everywhere && g.GetNamespace() != namespace || !Includes(g.GetRole(), typesv1.Role(want)) {
				continue
			}
			in[want].Granted, all = true, all || len(g.GetSpecs()) == 0
			in[want].Specs = append(in[want].Specs, g.GetSpecs()...)
		}
		if all {
			in[want].Specs = nil
		}
	}
	return in
}

// In returns what the caller may touch in a namespace with the role want.
func (r *Rights) In(want typesv1.Role, namespace string) Scope {
	if want == Anybody {
		return Scope{Granted: true}
	}
	if in, ok := r.namespaces[namespace]; ok {
		return in[want]
	}
	return r.everywhere[want]
}

// Limits returns, by namespace, the only specifications that the caller may touch with the role want.
// No specifications means all. The key Everywhere stands for the namespaces that are not in the map.
// The map is nil for a caller without such limits. Nobody may change it.
func (r *Rights) Limits(want typesv1.Role) map[string][]string { return r.limits[want] }

func (r *Rights) limitsOf(want typesv1.Role) map[string][]string {
	limits, limited := map[string][]string{Everywhere: r.everywhere[want].Specs}, len(r.everywhere[want].Specs) > 0
	for name, in := range r.namespaces {
		limits[name] = in[want].Specs
		limited = limited || len(in[want].Specs) > 0
	}
	if !limited {
		return nil
	}
	return limits
}

// Grants returns the grants. Nobody may change them.
func (r *Rights) Grants() []*typesv1.Grant { return r.grants }
