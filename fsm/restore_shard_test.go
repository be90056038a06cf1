package fsm

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A restored shard needs no more memory than the one that was backed up.
func TestRestoredRecordsArePacked(t *testing.T) {
	s := NewShard()
	s.applyFollowRestore(&statev1.Restore{Revision: 1, Phase: statev1.RestorePhase_RESTORE_PHASE_LOADING})
	records := &statev1.RestoredRecords{}
	for i := range 2000 {
		tombstone := &statev1.InstanceRecord{Key: &statev1.Key{Namespace: "default", Id: fmt.Sprint(i)}}
		records.Records = append(records.Records, &statev1.Record{Kind: &statev1.Record_Instance{Instance: tombstone}})
	}
	data, err := proto.Marshal(records)
	if err != nil {
		t.Fatal(err)
	}
	payload := &statev1.Payload{Source: &statev1.Payload_Inline{Inline: data}}
	if res := s.applyRecords(&statev1.RestoreRecords{Revision: 1, Payload: payload}); res.Err != nil {
		t.Fatal(res.Err)
	}
	s.end()
	if open := openRecords(s); s.records.len() != 2000 || open > 0 {
		t.Errorf("%d of %d records are open", open, s.records.len())
	}
}
