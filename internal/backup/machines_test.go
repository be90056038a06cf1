package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/states"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// machines is a cluster without Raft: its logs have one reader.
type machines struct {
	testing.TB
	catalog *catalog.Catalog
	shards  []*fsm.Shard
	indexes []uint64 // by group
	slots   ring.SlotTable
	now     time.Time
	// failAfter is after how many steps a restore breaks off; 0 means never.
	failAfter int
	// level is the feature level of the cluster.
	level uint32
}

var errBroken = errors.New("the connection broke")

func newMachines(t testing.TB, shards int, now time.Time) *machines {
	return machinesOfLevel(t, shards, now, feature.Newest)
}

func machinesOfLevel(t testing.TB, shards int, now time.Time, level uint32) *machines {
	slots, err := ring.NewSlotTable(shards)
	if err != nil {
		t.Fatal(err)
	}
	c := &machines{TB: t, catalog: catalog.New(), indexes: make([]uint64, shards+1), slots: slots, now: now, level: level}
	form := &statev1.FormCluster{ClusterId: fmt.Sprint("c", shards), ClusterName: "test", Shards: uint32(shards), FeatureLevel: c.level, Nodes: []*statev1.Node{{Id: "n1"}}}
	for _, r := range slots.Ranges() {
		form.Slots = append(form.Slots, &statev1.SlotRange{First: uint32(r.First), Last: uint32(r.Last), Shard: r.Shard})
	}
	for i := range shards {
		c.shards = append(c.shards, fsm.NewShard())
		form.Placements = append(form.Placements, &statev1.ShardPlacement{Shard: uint32(i + 1), Replicas: []string{"n1"}})
	}
	c.must(0, &statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: form}})
	return c
}

// apply applies a command in an entry of its own.
func (c *machines) apply(group uint32, cmd *statev1.Command) machine.Result {
	c.now = c.now.Add(time.Millisecond)
	c.indexes[group]++
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: c.level, TimeUnixNano: c.now.UnixNano(), Commands: []*statev1.Command{cmd}})
	if err != nil {
		c.Fatal(err)
	}
	var results []machine.Result
	if group == 0 {
		results, err = c.catalog.Apply(c.indexes[0], data)
	} else {
		results, err = c.shards[group-1].Apply(c.indexes[group], data)
	}
	if err != nil {
		c.Fatalf("%T: %v", cmd.GetKind(), err)
	}
	return results[0]
}

func (c *machines) must(group uint32, cmd *statev1.Command) any {
	c.Helper()
	res := c.apply(group, cmd)
	if res.Err != nil {
		c.Fatalf("%T: %v", cmd.GetKind(), res.Err)
	}
	return res.Value
}

// on applies a command about an instance, and installs the specification when the shard needs it.
func (c *machines) on(id string, spec machine.SpecKey, cmd *statev1.Command) machine.Result {
	group := c.slots.ShardOf("default", id)
	for {
		res := c.apply(group, cmd)
		if refusal.ReasonOf(asError(res)) != typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED {
			return res
		}
		c.install(group, spec)
	}
}

func asError(r machine.Result) error {
	if r.Err == nil {
		return nil
	}
	return r.Err
}

func (c *machines) install(group uint32, key machine.SpecKey) {
	view, _ := c.catalog.Spec(key.Namespace, key.Name, key.Version)
	model, st, _ := c.catalog.ModelContent(key, 0)
	table, err := fsm.FrontierTableOf(view.Definition)
	if err != nil {
		c.Fatal(err)
	}
	p := c.payload(&statev1.SpecificationContent{Specification: view.Definition, Model: model, FrontierTable: table, FirstVersion: 1})
	c.must(group, &statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
		Spec: key.Proto(), Payload: p, Mode: st.Mode, ModeRevision: st.ModeRevision,
	}}})
}

func (c *machines) payload(m proto.Message) *statev1.Payload {
	p, _, err := machine.NewPayload(m)
	if err != nil {
		c.Fatal(err)
	}
	return p
}

// timeout is that of the specifications.
const timeout = time.Hour

// introduce applies a specification. A sealed one has its own transitions as its model.
func (c *machines) introduce(name string, sealed bool) machine.SpecKey {
	def := &typesv1.Specification{Name: name, InitialState: "a", TransitionTimeout: durationpb.New(timeout), Transitions: []*typesv1.Transition{
		{From: "a", Action: "go", To: "b"}, {From: "b", Action: "back", To: "a"}, {From: "b", Action: "stay", To: "b"},
	}}
	if sealed {
		def.FirstModel = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
	}
	res := c.must(0, &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{
		Namespace: "default", Name: name, Payload: c.payload(&statev1.Introduction{Specification: def}),
	}}})
	return machine.SpecKey{Namespace: "default", Name: name, Version: res.(*catalog.Result).Version}
}

func keyOf(id string) *statev1.Key { return &statev1.Key{Namespace: "default", Id: id} }

func (c *machines) begin(spec machine.SpecKey, id, request string) machine.Result {
	return c.on(id, spec, &statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: &statev1.InitInstance{
		Key: keyOf(id), Spec: spec.Name, SpecVersion: spec.Version, RequestId: request, Meta: map[string]string{"of": id},
	}}})
}

func (c *machines) step(id, action, to, request string, after ...string) machine.Result {
	return c.on(id, machine.SpecKey{}, &statev1.Command{Kind: &statev1.Command_Step{Step: &statev1.Step{Key: keyOf(id), Action: action, ToState: to, RequestId: request, After: after}}})
}

// work does what the leaders of shards do: it hands over what they learned, and follows the catalog's restore.
func (c *machines) work() {
	for i, s := range c.shards {
		group := uint32(i + 1)
		if r := c.catalog.Restored(); r.GetRevision() > s.Restored().GetRevision() {
			c.must(group, &statev1.Command{Kind: &statev1.Command_FollowRestore{FollowRestore: r}})
		}
		if items := s.Outbox(1000); len(items) > 0 && s.CheckLoaded() == nil {
			c.must(0, &statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: &statev1.ReportShard{Shard: group, Items: items}}})
			c.must(group, &statev1.Command{Kind: &statev1.Command_AcknowledgeOutbox{AcknowledgeOutbox: &statev1.AcknowledgeOutbox{Through: items[len(items)-1].GetId()}}})
		}
	}
}

// Status implements Cluster.
func (c *machines) Status(context.Context, bool) (*spexv1.GetStatusResponse, error) {
	return &spexv1.GetStatusResponse{ClusterId: c.catalog.Cluster().ID, ClusterName: "test", Shards: make([]*spexv1.ShardStatus, len(c.shards)), Time: timestamppb.New(c.now)}, nil
}

// ReadState implements Cluster.
func (c *machines) ReadState(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	w, err := begin()
	if err != nil {
		return err
	}
	send := func(part []byte) error {
		_, err := w.Write(part)
		return errors.Join(err, ctx.Err())
	}
	if shard == 0 {
		return states.Write(c.catalog, send)
	}
	return states.Write(c.shards[shard-1], send)
}

// ReadShard implements Cluster. No shard of the machines is split.
func (c *machines) ReadShard(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	return c.ReadState(ctx, shard, begin)
}

// RecordBackup implements Cluster.
func (c *machines) RecordBackup(context.Context, time.Time, uint64, uint64) (*spexv1.RecordBackupResponse, error) {
	return &spexv1.RecordBackupResponse{}, nil
}

// Restore implements Cluster. The loaders call it from several goroutines, one after another thanks to the lock.
func (c *machines) Restore(_ context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	group, cmd, err := states.Command(c.catalog.Cluster(), req)
	if err != nil {
		return nil, err
	}
	restoring.Lock()
	defer restoring.Unlock()
	if c.failAfter > 0 {
		if c.failAfter--; c.failAfter == 0 {
			return nil, errBroken
		}
	}
	res := c.apply(group, cmd)
	if res.Err != nil {
		return nil, res.Err
	}
	resp := &spexv1.RestoreResponse{}
	for _, r := range c.slots.Ranges() {
		resp.Ranges = append(resp.Ranges, &spexv1.SlotRange{FirstSlot: uint32(r.First), Shard: r.Shard})
	}
	if done, ok := res.Value.(*catalog.Result); ok {
		resp.Revision = done.Version
		c.work()
	}
	return resp, nil
}

// checkReplicas compares each shard with a replica that has its snapshot, now and after a further entry.
func (c *machines) checkReplicas() {
	c.Helper()
	for i, s := range c.shards {
		var snap bytes.Buffer
		if err := states.Write(s, func(part []byte) error { snap.Write(part); return nil }); err != nil {
			c.Fatal(err)
		}
		replica := fsm.NewShard()
		if err := replica.Restore(&snap); err != nil {
			c.Fatalf("shard %d cannot be loaded: %v", i+1, err)
		}
		leader := c.shards[i]
		for _, at := range []time.Duration{0, timeout - time.Minute, timeout + time.Minute} {
			now := c.now.Add(at)
			got, gotNext := replica.Due(now, 1000)
			want, wantNext := leader.Due(now, 1000)
			if fmt.Sprint(got, gotNext) != fmt.Sprint(want, wantNext) {
				c.Fatalf("shard %d has other deadlines after a snapshot: %v %v instead of %v %v", i+1, got, gotNext, want, wantNext)
			}
		}
		_, want, err := leader.StateHash()
		_, got, err2 := replica.StateHash()
		if err != nil || err2 != nil || got != want {
			c.Fatalf("shard %d is another one after a snapshot: %v %v", i+1, err, err2)
		}
	}
}

// ids lists the instances, with their states and steps.
func (c *machines) ids(names []string) string {
	var b strings.Builder
	for _, id := range names {
		v, ok := c.shards[c.slots.ShardOf("default", id)-1].Instance(machine.Key{Namespace: "default", ID: id})
		if !ok {
			fmt.Fprintf(&b, "%s: none\n", id)
			continue
		}
		fmt.Fprintf(&b, "%s: %d %s %d %v off=%t\n", id, v.Incarnation, v.State, v.Seq, v.Meta, v.OffModel)
	}
	return b.String()
}
