package view

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestOneFlagSwitchesTheWholeGate(t *testing.T) {
	on, off := Gates{Deviation: true, Unchecked: true}, Gates{}
	for _, c := range []struct {
		byDefault Gates
		flags     string
		want      Gates
	}{
		{on, "", on},
		{on, "--fail-on-deviation=false", off},
		{on, "--fail-on-unchecked=false", Gates{Deviation: true}},
		{on, "--fail-on-unchecked --fail-on-deviation=false", Gates{Unchecked: true}},
		{off, "", off},
		{off, "--fail-on-deviation", on},
		{off, "--fail-on-unchecked", Gates{Unchecked: true}},
		{off, "--fail-on-unchecked=false --fail-on-deviation", Gates{Deviation: true}},
		{off, "--fail-on-deviation --fail-on-unchecked=false", Gates{Deviation: true}},
	} {
		g, cmd := c.byDefault, &cobra.Command{}
		g.Flags(cmd)
		if err := cmd.ParseFlags(strings.Fields(c.flags)); err != nil || g != c.want {
			t.Errorf("%+v with %q: got %+v and %v, want %+v", c.byDefault, c.flags, g, err, c.want)
		}
	}
}
