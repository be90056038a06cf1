package triage

import (
	"testing"

	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Another service had a release with the name of the fix after the deadline, and before the timeout was found.
func TestAnOldDeadlineDoesNotMakeAnEarlierReleaseTheFix(t *testing.T) {
	release := func(service, name string, hour int) *statev1.ReleaseRecord {
		stamp := provenance.Of(&typesv1.Sender{Service: service, Release: name}, "", nil)
		return &statev1.ReleaseRecord{Release: string(stamp.Release()), FirstTime: nanos(at(hour)), Findings: 1}
	}
	w := newWorld()
	w.happens(timedOut, 5).FirstEventTime = at(1)
	w.marks(Fixed, 6).Release = "2"
	faulty := release("shop", "1", 4)
	s := w.Specs["order"]
	s.Impacts = map[string]*statev1.ImpactRecord{
		"":           {Releases: []*statev1.ReleaseRecord{release("mail", "2", 3), faulty}},
		ID(timedOut): {Releases: []*statev1.ReleaseRecord{faulty}},
	}
	w.Specs["order"] = s
	if d := w.list().List[0]; d.State != Fixed || !d.Triage.ReleaseUnseen {
		t.Errorf("got %v", d)
	}
}
