package guard

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/auth"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestPageHasTheRoles compares the table of roles in docs/security.md with Methods.
func TestPageHasTheRoles(t *testing.T) {
	page, err := os.ReadFile("../../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		role typesv1.Role
		may  string
	}{
		{auth.Reader, "read, list and watch"},
		{auth.Writer, "also begin, step and delete instances"},
		{auth.Owner, "also change specifications, review deviations and erase instances"},
		{auth.Backup, "only take backups"},
		{auth.Operator, "read everything, take backups, and change nodes, shards and settings"},
		{auth.Admin, "do everything, including restores and managing tokens"},
	} {
		var calls []string
		for name, m := range Methods {
			if m.Role == row.role {
				calls = append(calls, "`"+path.Base(name)+"`")
			}
		}
		slices.Sort(calls)
		if want := fmt.Sprintf("| `%s` | %s | %s |\n", auth.RoleName(row.role), row.may, strings.Join(calls, ", ")); !strings.Contains(string(page), want) {
			t.Errorf("docs/security.md lacks the row\n%s", want)
		}
	}
}
