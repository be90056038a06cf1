package catalog

import (
	"testing"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestUpgradesAndAutoSplitAreRecorded(t *testing.T) {
	raise := func(level uint32) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_RaiseFeatureLevel{RaiseFeatureLevel: &statev1.RaiseFeatureLevel{Level: level}}}
	}
	for want, cmd := range map[string]*statev1.Command{
		"upgrade finished: feature_level=8": raise(8),
		": ":                                raise(7), // earlier releases apply this entry without a record
		"settings changed: auto_split=true": {Kind: &statev1.Command_ChangeSettings{ChangeSettings: &statev1.ChangeSettings{AutoSplit: new(true)}}},
	} {
		cmd.Principal = "admin"
		if c, _ := describeChange(cmd, changeDone{}); c.Action+": "+c.Detail != want {
			t.Errorf("got %+v, want %q", c, want)
		}
	}
}
