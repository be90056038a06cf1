package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// FitLogPlace fits a step that has a place in a database's log to the feature level of the cluster. Below feature.LogPlaces, some replicas
// cannot read the place. The step then loses its database too, since its time alone would pass for that of a commit.
func FitLogPlace(step *statev1.Step, level uint32) {
	if level >= feature.LogPlaces {
		return
	}
	r := proto.CloneOf(step.Observation.Reading) // the request shares it
	r.LogPlace, r.Database, r.CommitTime = nil, 0, 0
	step.Observation.Reading = r
}
