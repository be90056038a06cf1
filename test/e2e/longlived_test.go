//go:build e2e

package e2e

import (
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/longlived"
)

// diaries are long instances that take steps until end is called.
type diaries struct {
	*longlived.Set
	end func()
}

// startDiaries returns when the instances are long.
func startDiaries(t *testing.T, c *client.Client) *diaries {
	t.Helper()
	set := longlived.Begin(t, c, longlived.Options{Name: "diary", Mark: "dear"})
	return &diaries{Set: set, end: set.KeepStepping(t, c)}
}

// wantInPieces checks how many instances of a set have pieces in a directory, of a node or of a cluster, whose processes have ended.
func wantInPieces(t *testing.T, set *longlived.Set, dir string, want int) {
	t.Helper()
	if got := set.InPieces(t, dir); got != want {
		t.Errorf("%d of the instances %v have pieces in %s, want %d", got, set.IDs(), dir, want)
	}
}
