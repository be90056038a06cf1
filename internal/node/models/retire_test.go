package models

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The catalog keeps a version while another shard needs it.
func TestAShardLeavesAloneWhatItHasDropped(t *testing.T) {
	f := &Follower{ID: 1, Machine: fsm.NewShard(), Catalog: catalog.New(), Now: time.Now}
	f.Propose = func(_ context.Context, cmds []*statev1.Command) error {
		t.Errorf("the leader proposes %v", cmds)
		return nil
	}
	dropped := func(name string, mode typesv1.ModelMode) catalog.ModelStatus {
		key := machine.SpecKey{Namespace: "default", Name: name, Version: 1}
		return catalog.ModelStatus{Key: key, Mode: mode, ModeRevision: 1, Retiring: true, DroppedBy: []uint32{1}, Acknowledged: []uint32{1}}
	}
	models := []catalog.ModelStatus{dropped("just-now", typesv1.ModelMode_MODEL_MODE_ABSENT), dropped("long-ago", typesv1.ModelMode_MODEL_MODE_SEALED)}
	entry, err := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, Commands: []*statev1.Command{f.drop(models[0].Key)}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Machine.Apply(1, entry); err != nil {
		t.Fatal(err)
	}
	if err := f.FollowModels(t.Context(), models); err != nil {
		t.Error(err)
	}
	if err := f.DropRetired(t.Context(), models); err != nil {
		t.Error(err)
	}
}
