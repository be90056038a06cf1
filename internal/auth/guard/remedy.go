package guard

import (
	"slices"

	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/text/wording"
)

const (
	askAdmin = "An admin gives grants with `spex token create`"
	// namespaceSettings are the settings by which commands and clients choose their namespace.
	namespaceSettings = "(--namespace or SPEX_NAMESPACE)"
)

// remedy tells a refused caller what to do: to use a namespace of its grants, or to get another grant.
func (d *Denied) remedy(r *auth.Rights) string {
	own := namedNamespaces(r)
	if Methods[d.Method].Place == Cluster || slices.Contains(own, d.Namespace) {
		return askAdmin
	}
	var sufficient []string
	for _, namespace := range own {
		if checkRole(r, d.Method, d.Want, namespace, d.Spec) == nil {
			sufficient = append(sufficient, namespace)
		}
	}
	switch {
	case len(sufficient) > 0 && d.Namespace == auth.Everywhere:
		return "In place of all namespaces, use " + choiceOf(sufficient)
	case len(sufficient) > 0:
		return "Use the namespace " + choiceOf(sufficient)
	case len(own) > 0 && !r.In(auth.Reader, d.Namespace).Granted:
		return "That is also too little in the namespace " + choiceOf(own) + ". " + askAdmin
	}
	return askAdmin
}

// namedNamespaces returns the namespaces that the grants name, sorted.
func namedNamespaces(r *auth.Rights) []string {
	var names []string
	for _, g := range r.Grants() {
		if g.GetNamespace() != auth.Everywhere {
			names = append(names, g.GetNamespace())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// choiceOf lists namespaces, and says how to choose among them.
func choiceOf(namespaces []string) string {
	return wording.List(namespaces, "or") + " " + namespaceSettings
}
