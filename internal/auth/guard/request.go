package guard

import (
	"fmt"
	"path"

	"github.com/spexio/spex/internal/auth"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// defaultNamespace is the namespace of a request that names none.
const defaultNamespace = "default"

// Subject returns the namespace and the specification that a request names. A specification is empty if
// the request has none, and the namespace is "*" for a request about all or none.
func (m Method) Subject(req any) (namespace, spec string) {
	if m.Place == Cluster {
		return auth.Everywhere, ""
	}
	if all, ok := req.(interface{ GetAllNamespaces() bool }); ok && all.GetAllNamespaces() {
		return auth.Everywhere, ""
	}
	if r, ok := req.(interface{ GetNamespace() string }); ok {
		namespace = r.GetNamespace()
	}
	if namespace == "" {
		namespace = defaultNamespace
	}
	switch r := req.(type) {
	case interface{ GetSpec() string }:
		spec = r.GetSpec()
	case interface{ GetName() string }:
		spec = r.GetName()
	}
	return namespace, spec
}

// Denied is the refusal of a caller that lacks a role.
type Denied struct {
	// Method is the full gRPC name of the call.
	Method string
	Want   typesv1.Role
	// Namespace is "*" for a role that must be for the whole cluster.
	Namespace, Spec string
}

// Grant returns the least grant with which the call would be allowed.
func (d *Denied) Grant() *typesv1.Grant {
	g := &typesv1.Grant{Role: d.Want, Namespace: d.Namespace}
	if d.Spec != "" {
		g.Specs = []string{d.Spec}
	}
	return g
}

func (d *Denied) Error() string {
	grant := auth.FormatGrant(d.Grant())
	erases := path.Dir(d.Method) == "/"+spexv1.ErasureService_ServiceDesc.ServiceName // that needs the whole namespace
	if d.Spec == "" && d.Namespace != auth.Everywhere && !erases {
		grant += " (or " + grant + "/SPECIFICATION, for one specification)"
	}
	return fmt.Sprintf("%s needs the grant %s", path.Base(d.Method), grant)
}

// check returns a *Denied if the rights do not suffice for a request. It leaves the steps of a stream, and
// the calls in it, to further checks.
func check(r *auth.Rights, method string, req any) *Denied {
	m, known := Methods[method]
	if !known {
		m.Role = auth.Admin
	}
	if m.Place == Each {
		return nil
	}
	namespace, spec := m.Subject(req)
	return checkRole(r, method, m.Role, namespace, spec)
}

func checkRole(r *auth.Rights, method string, want typesv1.Role, namespace, spec string) *Denied {
	if in := r.In(want, namespace); !in.Granted || spec != "" && !in.Has(spec) {
		return &Denied{Method: method, Want: want, Namespace: namespace, Spec: spec}
	}
	return nil
}
