package auth

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The roles, from the one that may do least.
const (
	Reader   = typesv1.Role_ROLE_READER
	Writer   = typesv1.Role_ROLE_WRITER
	Owner    = typesv1.Role_ROLE_OWNER
	Operator = typesv1.Role_ROLE_OPERATOR
	Admin    = typesv1.Role_ROLE_ADMIN
	// Backup takes backups, and includes no other role. Operator and Admin include it.
	Backup = typesv1.Role_ROLE_BACKUP
	// Anybody is the role of every caller that the cluster knows.
	Anybody = typesv1.Role_ROLE_UNSPECIFIED
)

// lastRole is the role with the highest number.
const lastRole = Backup

// Everywhere is the namespace of a grant for all namespaces.
const Everywhere = "*"

// Limits of grants.
const (
	MaxGrants    = 100
	MaxSpecs     = 100
	MaxNameBytes = 128
)

// Includes reports whether a caller with the role have may do what the role want may.
func Includes(have, want typesv1.Role) bool {
	switch have {
	case Admin:
		return true
	case Operator:
		return want == Operator || want == Backup || want == Reader || want == Anybody
	case Reader, Writer, Owner:
		return have >= want
	}
	return want == have || want == Anybody
}

// unscoped reports whether a role is always for the whole cluster.
func unscoped(r typesv1.Role) bool { return r == Backup || r == Operator || r == Admin }

// RoleName returns the word for a role.
func RoleName(r typesv1.Role) string {
	return strings.ToLower(strings.TrimPrefix(r.String(), "ROLE_"))
}

// CheckGrants returns an error for the first grant that is malformed. It replaces the namespace of
// the roles for the whole cluster by Everywhere.
func CheckGrants(grants []*typesv1.Grant) error {
	if len(grants) == 0 || len(grants) > MaxGrants {
		return fmt.Errorf("there are %d grants: give 1 to %d", len(grants), MaxGrants)
	}
	for _, g := range grants {
		switch {
		case g.GetRole() < Reader || g.GetRole() > lastRole:
			return fmt.Errorf("the role %d does not exist: use reader, writer, owner, backup, operator or admin", g.GetRole())
		case unscoped(g.GetRole()) && g.GetNamespace() != "" && g.GetNamespace() != Everywhere, unscoped(g.GetRole()) && len(g.GetSpecs()) > 0:
			return fmt.Errorf("the role %s is for the whole cluster: name no namespace and no specification", RoleName(g.GetRole()))
		case unscoped(g.GetRole()):
			g.Namespace = Everywhere
		case g.GetNamespace() == "":
			return fmt.Errorf("the role %s needs a namespace, or %s for all", RoleName(g.GetRole()), Everywhere)
		case len(g.GetSpecs()) > MaxSpecs:
			return fmt.Errorf("the role %s names %d specifications: the limit is %d", RoleName(g.GetRole()), len(g.GetSpecs()), MaxSpecs)
		}
		if err := spec.CheckNamespace("namespace", g.GetNamespace()); err != nil {
			return err
		}
		for _, name := range g.GetSpecs() {
			if err := spec.CheckSpecName("specs", name); err != nil {
				return err
			}
		}
	}
	return nil
}

// ParseGrant reads a grant in the form ROLE, ROLE:NAMESPACE or ROLE:NAMESPACE/SPEC,SPEC. A namespace
// or a specification may contain percent escapes, for a name with a slash, a comma or a percent sign.
func ParseGrant(text string) (*typesv1.Grant, error) {
	name, scope, _ := strings.Cut(text, ":")
	namespace, specs, some := strings.Cut(scope, "/")
	role, known := typesv1.Role_value["ROLE_"+strings.ToUpper(name)]
	if !known || role == 0 {
		return nil, fmt.Errorf("grant %q: there is no role %q: use reader, writer, owner, backup, operator or admin", text, name)
	}
	plain, err := url.PathUnescape(namespace)
	g := &typesv1.Grant{Role: typesv1.Role(role), Namespace: plain}
	if some {
		for _, s := range strings.Split(specs, ",") {
			plain, bad := url.PathUnescape(s)
			g.Specs, err = append(g.Specs, plain), errors.Join(err, bad)
		}
	}
	if err = errors.Join(err, CheckGrants([]*typesv1.Grant{g})); err != nil {
		return nil, fmt.Errorf("grant %q: %w; the form is ROLE:NAMESPACE/SPEC, for example writer:shop or reader:shop/order", text, err)
	}
	return g, nil
}

// FormatGrant is the inverse of ParseGrant.
func FormatGrant(g *typesv1.Grant) string {
	text := RoleName(g.GetRole())
	if unscoped(g.GetRole()) {
		return text
	}
	text += ":" + escape(g.GetNamespace())
	if len(g.GetSpecs()) > 0 {
		specs := slices.Clone(g.GetSpecs())
		for i := range specs {
			specs[i] = escape(specs[i])
		}
		text += "/" + strings.Join(specs, ",")
	}
	return text
}

func escape(name string) string {
	return strings.NewReplacer("%", "%25", "/", "%2F", ",", "%2C").Replace(name)
}

// FormatGrants returns the grants for people.
func FormatGrants(grants []*typesv1.Grant) string {
	texts := make([]string, len(grants))
	for i, g := range grants {
		texts[i] = FormatGrant(g)
	}
	return strings.Join(texts, " ")
}
