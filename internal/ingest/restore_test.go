package ingest

import (
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

func TestWhatADestinationHasOfAnEarlierOne(t *testing.T) {
	plain := destination{cluster: "c", namespace: "shop"}
	restored, recovered, again := plain, plain, plain
	restored.restoredTo, recovered.recovered, again.again = 5, 7, 9
	for _, c := range []struct {
		now     destination
		earlier string
		want    source.Standing
	}{
		{plain, "c/shop", source.Same}, // as 5a22e39 has written it
		{plain, "", source.Same},
		{plain, "c/test", source.Elsewhere},
		{plain, "lost/shop", source.Behind},
		{plain, again.String(), source.Same},
		{plain, recovered.String(), source.Same}, // a node whose catalog is behind has answered
		{restored, "c/shop", source.Same},
		{restored, "", source.Behind},
		{recovered, "c/shop", source.Behind},
		{recovered, "c@6/shop", source.Behind},
		{recovered, recovered.String(), source.Same},
		{again, "c/shop", source.Again},
		{again, again.String(), source.Same},
	} {
		if got := c.now.Since(c.earlier); got != c.want {
			t.Errorf("%+v since %q: %d, want %d", c.now, c.earlier, got, c.want)
		}
	}
}
